package transport

import (
	"strings"
	"unicode"
)

// quoting is an error that may quote another host: its refusal, or the names in its certificate.
type quoting struct{ error }

func (q quoting) Error() string { return plain(q.error.Error()) }
func (q quoting) Unwrap() error { return q.error }

// plain returns text without the characters that command a terminal.
func plain(text string) string { return strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ") }
