package main

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
)

const maxValueBytes = 1 << 20

// store keeps one file for each key in a folder. Every answer names the pod in the header Served-By.
func store(folder, address string) error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	fileOf := func(r *http.Request) string { return filepath.Join(folder, "key-"+filepath.Base(r.PathValue("key"))) }
	routes := http.NewServeMux()
	routes.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, name+"\n") })
	routes.HandleFunc("GET /{key}", func(w http.ResponseWriter, r *http.Request) {
		value, err := os.ReadFile(fileOf(r))
		answer(w, value, err)
	})
	routes.HandleFunc("PUT /{key}", func(w http.ResponseWriter, r *http.Request) {
		answer(w, nil, replaceFile(fileOf(r), http.MaxBytesReader(w, r.Body, maxValueBytes)))
	})
	named := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Served-By", name)
		routes.ServeHTTP(w, r)
	})
	return untilStopped(address, named, (*http.Server).ListenAndServe)
}

func answer(w http.ResponseWriter, body []byte, err error) {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		http.Error(w, err.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Write(body)
	}
}

// replaceFile never leaves half a value, even if the pod is killed.
func replaceFile(path string, content io.Reader) error {
	draft, err := os.CreateTemp(filepath.Dir(path), "draft-")
	if err != nil {
		return err
	}
	defer os.Remove(draft.Name())
	_, err = io.Copy(draft, content)
	if err := errors.Join(err, draft.Sync(), draft.Close()); err != nil {
		return err
	}
	return os.Rename(draft.Name(), path)
}
