package api

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/common"
)

// maxMessage limits an error message, in bytes. It may quote arbitrarily long client input.
const maxMessage = 4 << 10

// message returns the text of err for the client.
func message(err error) string {
	text := Sentence(err)
	if len(text) > maxMessage {
		return strings.ToValidUTF8(text[:maxMessage], "") + "…"
	}
	return text
}

// Sentence returns the text of err without errdefs class suffixes such as ": invalid argument". The status already
// conveys the class, and tools compare docker's texts exactly.
func Sentence(err error) string {
	text := withoutClasses(err)
	if class := errdefs.Resolve(err); isClass(class) {
		text = withoutWord(text, class.Error())
	}
	return text
}

// withoutClasses strips class names by walking the error tree, not by matching text. "open x: permission denied" keeps
// its suffix, which comes from the kernel.
func withoutClasses(err error) string {
	text := err.Error()
	for _, cause := range slices.Backward(causes(err)) { // backward, so that consecutive suffixes come off one by one
		whole := cause.Error()
		if isClass(cause) {
			text = withoutWord(text, whole)
		} else if short := withoutClasses(cause); short != whole {
			text = strings.Replace(text, whole, short, 1)
		}
	}
	return text
}

func causes(err error) []error {
	switch e := err.(type) { //nolint:errorlint // unwrap one level only
	case interface{ Unwrap() error }:
		if cause := e.Unwrap(); cause != nil {
			return []error{cause}
		}
	case interface{ Unwrap() []error }:
		return e.Unwrap()
	}
	return nil
}

// isClass reports whether err is an errdefs class itself. Context errors do not count: their text is informative.
func isClass(err error) bool {
	return errdefs.Resolve(err) == err && err != context.Canceled && err != context.DeadlineExceeded //nolint:errorlint // not one that wraps it
}

// withoutWord removes the suffix ": word". Other occurrences stay, since they may come from runc.
func withoutWord(text, word string) string {
	if short, ok := strings.CutSuffix(text, ": "+word); ok && short != "" {
		return short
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
