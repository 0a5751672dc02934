// Stand-in runs in place of AWS's controllers. It only answers health checks on --secure-port, until it is stopped.
package main

import (
	"context"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

func main() {
	stop, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	for _, word := range os.Args[1:] {
		if port, found := strings.CutPrefix(word, "--secure-port="); found {
			listener, err := net.Listen("tcp", "127.0.0.1:"+port)
			if err != nil {
				log.Fatal(err)
			}
			healthy := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
			(&httptest.Server{Listener: listener, Config: &http.Server{Handler: healthy}}).StartTLS()
		}
	}
	<-stop.Done()
}
