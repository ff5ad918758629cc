package rest

import (
	_ "embed" // needed to embed openapi.json
	"net/http"
)

//go:embed openapi.json
var document []byte

func serveDocument(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(document) // an error only means that the client has gone
}
