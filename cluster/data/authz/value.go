package authz

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"

	"github.com/minictl/minictl/cluster/data/sanitize"
)

var errControl = errors.New("its text holds a control character")

// CheckText refuses a JSON value whose strings could command the terminal of an operator who lists them; see sanitize.Text.
func CheckText(value []byte) error {
	tokens := json.NewDecoder(bytes.NewReader(value))
	tokens.UseNumber() // a number too large for a float must not end the search

	for {
		token, err := tokens.Token()
		if err != nil {
			return nil //nolint:nilerr // the end; the key's rule refuses what is unreadable
		}
		if text, ok := token.(string); ok && !sanitize.IsClean(text) {
			return errControl
		}
	}
}

// Readable decodes a worker's value into v, and reports whether hosts can also encode it again. Go reads times that it
// cannot write, such as one with the offset +24:00.
func Readable[T any](value []byte, v *T) bool {
	if json.Unmarshal(value, v) != nil {
		return false
	}

	_, err := json.Marshal(v)
	return err == nil
}

// sameExcept reports whether two JSON objects differ in nothing but some fields.
func sameExcept(a, b []byte, names ...string) bool {
	was, is := fields(a), fields(b)
	for _, name := range names {
		delete(was, name)
		delete(is, name)
	}
	return was != nil && reflect.DeepEqual(was, is)
}

// fields returns the fields of a JSON object, or nil if the input is no object or repeats a field. A repeated field
// could hide a change: a map keeps only the last value, while a struct decodes both.
func fields(object []byte) map[string]json.RawMessage {
	d := json.NewDecoder(bytes.NewReader(object))
	if open, _ := d.Token(); open != json.Delim('{') || !json.Valid(object) {
		return nil
	}

	out := map[string]json.RawMessage{}
	for d.More() {
		token, _ := d.Token()
		name, _ := token.(string)

		var value json.RawMessage
		if d.Decode(&value) != nil || out[name] != nil {
			return nil
		}
		out[name] = value
	}
	return out
}
