package server

import (
	"encoding/json"
	"net/http"
	"strings"

	"github.com/moby/moby/api/types/common"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// maxMessage limits an error message, in bytes. It may quote arbitrarily long client input.
const maxMessage = 4 << 10

// message returns the text of err for the client.
func message(err error) string {
	text := apierror.Sentence(err)
	if len(text) > maxMessage {
		return strings.ToValidUTF8(text[:maxMessage], "") + "…"
	}
	return text
}

// writeJSON responds with v. Write errors are ignored: they mean that the client has disconnected.
func writeJSON(w http.ResponseWriter, status int, v any) error {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v)
	return nil
}

// writeError answers with docker's {"message": …}. 304 carries no body.
func writeError(w http.ResponseWriter, status int, text string) {
	if status == http.StatusNotModified {
		w.WriteHeader(status)
		return
	}
	_ = writeJSON(w, status, common.ErrorResponse{Message: text})
}

// orEmpty makes a nil slice encode as [], as docker does. Some clients fail on null.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
