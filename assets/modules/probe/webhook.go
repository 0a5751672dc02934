package main

import (
	"encoding/json"
	"net/http"
	"path/filepath"
)

const (
	forbiddenLabel     = "example.com/forbidden"
	admittedAnnotation = "example.com/admitted"
)

type admissionRequest struct {
	UID    string
	Object struct {
		Metadata struct{ Labels, Annotations map[string]string }
	}
}

// The fields of a response, or of a JSON patch's operation.
type fields = map[string]any

// webhook serves admission reviews with the tls.crt and tls.key in a folder.
func webhook(folder, address string) error {
	routes := http.NewServeMux()
	routes.HandleFunc("GET /{$}", func(http.ResponseWriter, *http.Request) {})
	routes.HandleFunc("POST /validate", review(validate))
	routes.HandleFunc("POST /mutate", review(mutate))
	return untilStopped(address, routes, func(server *http.Server) error {
		return server.ListenAndServeTLS(filepath.Join(folder, "tls.crt"), filepath.Join(folder, "tls.key"))
	})
}

func review(decide func(admissionRequest) fields) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var asked struct{ Request admissionRequest }
		if err := json.NewDecoder(r.Body).Decode(&asked); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		response := decide(asked.Request)
		response["uid"] = asked.Request.UID
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(fields{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})
	}
}

func validate(request admissionRequest) fields {
	if _, has := request.Object.Metadata.Labels[forbiddenLabel]; has {
		return fields{"allowed": false, "status": fields{"code": http.StatusForbidden, "message": "it has the label " + forbiddenLabel}}
	}
	return fields{"allowed": true}
}

func mutate(request admissionRequest) fields {
	annotations := map[string]string{admittedAnnotation: "true"}
	for name, value := range request.Object.Metadata.Annotations {
		annotations[name] = value
	}
	patch, _ := json.Marshal([]fields{{"op": "add", "path": "/metadata/annotations", "value": annotations}})
	return fields{"allowed": true, "patchType": "JSONPatch", "patch": patch}
}
