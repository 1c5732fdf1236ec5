package authz

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"unicode"
)

var errControl = errors.New("its text holds a control character")

// CheckText refuses a JSON value whose strings could command the terminal of an operator who lists them.
func CheckText(value []byte) error {
	tokens := json.NewDecoder(bytes.NewReader(value))
	tokens.UseNumber() // a number too large for a float must not end the search

	for {
		token, err := tokens.Token()
		if err != nil {
			return nil //nolint:nilerr // the end; the key's rule refuses what is unreadable
		}
		if text, ok := token.(string); ok && strings.ContainsFunc(text, isControl) {
			return errControl
		}
	}
}

// PlainText returns text as CheckText accepts it.
func PlainText(text string) string {
	return strings.Join(strings.FieldsFunc(text, isControl), " ")
}

func isControl(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }
