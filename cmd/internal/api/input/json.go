package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// MaxJSON limits JSON bodies, in bytes. The largest legitimate one is a container with a long environment.
const MaxJSON = 4 << 20

// Decode reads exactly one JSON document. Unknown fields are ignored: clients are often newer than we are.
func Decode(r io.Reader, v any) error {
	var raw bytes.Buffer
	dec := json.NewDecoder(io.TeeReader(r, &raw))
	if err := dec.Decode(v); err != nil {
		return badJSON(err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		var tooLarge *http.MaxBytesError
		if errors.As(err, &tooLarge) {
			return badJSON(err)
		}
		return apierror.Invalid("unexpected content after JSON")
	}
	return refuseNUL(raw.Bytes())
}

// refuseNUL rejects strings with a NUL character. Names, paths, arguments and environments cannot hold one, and the
// kernel would fail the operation halfway through.
func refuseNUL(doc []byte) error {
	var v any
	if !bytes.Contains(doc, []byte(`\u0000`)) || json.Unmarshal(doc, &v) != nil || !holdsNUL(v) {
		return nil
	}
	return apierror.Invalid("invalid JSON: a string in it holds a NUL character")
}

// holdsNUL reports whether any key or string in a decoded document contains a NUL.
func holdsNUL(v any) bool {
	switch v := v.(type) {
	case string:
		return strings.Contains(v, "\x00")
	case []any:
		return slices.ContainsFunc(v, holdsNUL)
	case map[string]any:
		for key, value := range v {
			if strings.Contains(key, "\x00") || holdsNUL(value) {
				return true
			}
		}
	}
	return false
}

// badJSON converts a decoder error to docker's wording. The error may quote client input, so it is truncated.
func badJSON(err error) error {
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &tooLarge):
		return fmt.Errorf("invalid JSON: more than %d bytes: %w", tooLarge.Limit, err)
	case errors.Is(err, io.EOF):
		return apierror.Invalid("invalid JSON: got EOF while reading request body")
	default:
		return apierror.Invalid("invalid JSON: %s", Clip(err.Error()))
	}
}
