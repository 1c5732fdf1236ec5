package composefile

import (
	"errors"
	"fmt"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"

	"github.com/minictl/minictl/cmd/internal/api"
)

// A few bytes that refer to a variable can stand for a large value, and that value for larger ones. compose-go sets no bound to that.

// expansion counts the bytes that variables put into a text. The zero value is ready.
type expansion struct {
	bytes int
	err   error // set once they exceed what a release can hold
}

// count records the use of a variable, and reports whether there is room for it.
func (e *expansion) count(name, value string) bool {
	e.bytes += len(value)
	if e.bytes > api.MaxRelease && e.err == nil {
		e.err = fmt.Errorf("with %s, the variables expand to more than %d MiB in all: move large values into secrets or configs, "+
			"or give each service only the variables that it needs", name, api.MaxRelease>>20)
	}
	return e.err == nil
}

// bounded returns a lookup that counts its values. Beyond the limit they are empty, and the caller must report e.err.
func (e *expansion) bounded(lookup template.Mapping) template.Mapping {
	return func(name string) (string, bool) {
		value, isSet := lookup(name)
		if !e.count(name, value) {
			return "", true
		}
		return value, isSet
	}
}

// substitute is template.SubstituteWithOptions. That scans the rest of the line again for each ${NAME:-default}, so it gets the
// text in pieces.
func substitute(text string, lookup template.Mapping, options ...template.Option) (string, error) {
	var out strings.Builder
	for rest := text; rest != ""; {
		end := endOfFirstReference(rest)
		piece, err := template.SubstituteWithOptions(rest[:end], lookup, options...)
		if invalid, isInvalid := errors.AsType[*template.InvalidTemplateError](err); isInvalid && invalid.Template == rest[:end] {
			invalid.Template = text
		}
		if err != nil {
			return "", err
		}
		out.WriteString(piece)
		rest = rest[end:]
	}
	return out.String(), nil
}

// endOfFirstReference returns the index after the first ${...}. It returns the text's length if there is none, or if its end is in doubt.
func endOfFirstReference(text string) int {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch {
		case depth == 0 && strings.HasPrefix(text[i:], "$$"):
			i++
		case strings.HasPrefix(text[i:], "${") && i+2 < len(text) && !strings.ContainsRune("${}\n", rune(text[i+2])):
			depth++
			i++
		case depth > 0 && (text[i] == '{' || text[i] == '\n'):
			return len(text)
		case depth > 0 && text[i] == '}':
			depth--
			if depth == 0 {
				return i + 1
			}
		}
	}
	return len(text)
}
