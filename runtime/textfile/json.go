package textfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"
)

// JSON unmarshals a single value from text that Read or Decode has returned. Errors name the line and the likely cause.
func JSON(text []byte, into any) error {
	dec := json.NewDecoder(bytes.NewReader(text))
	err := dec.Decode(into)

	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		return fmt.Errorf("invalid JSON: %w", explainSyntax(text, int(syntax.Offset)-1, err))
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("invalid JSON: line %d: the text ends in the middle: a bracket or a quotation mark is missing",
			lineAt(text, len(bytes.TrimSpace(text))))
	case errors.As(err, &kind):
		return fmt.Errorf("invalid JSON: line %d: %s", lineAt(text, int(kind.Offset)), typeMismatch(kind))
	case err != nil:
		return err
	}

	end := int(dec.InputOffset())
	if rest := bytes.TrimLeft(text[end:], " \t\r\n"); len(rest) > 0 {
		at := len(text) - len(rest)
		return fmt.Errorf("invalid JSON: %w", explainSyntax(text, at, fmt.Errorf("there is more after the end: %.20q", rest)))
	}
	return nil
}

// typeMismatch describes a type error without Go's type names.
func typeMismatch(kind *json.UnmarshalTypeError) string {
	want := "another value"
	switch kind.Type.Kind() {
	case reflect.Map, reflect.Struct:
		want = "an object"
	case reflect.Slice, reflect.Array:
		want = "a list"
	case reflect.String:
		want = "a string"
	case reflect.Bool:
		want = "true or false"
	case reflect.Int, reflect.Int64, reflect.Uint, reflect.Uint32, reflect.Uint64, reflect.Float64:
		want = "a number"
	}

	msg := fmt.Sprintf("want %s, not %s", want, strings.ReplaceAll(kind.Value, "array", "a list"))
	if kind.Field != "" {
		msg = kind.Field + ": " + msg
	}
	return msg
}

// DuplicateKeys returns a warning for each duplicate key in an object. As in encoding/json, the last value wins.
func DuplicateKeys(text []byte) (out []string) {
	type object struct {
		lines map[string]int // the line of each key seen so far; nil for a list
		value bool           // what comes next is a key's value
	}
	var open []object // the objects and lists around the current token, innermost last
	dec := json.NewDecoder(bytes.NewReader(text))

	for {
		token, err := dec.Token()
		if err != nil {
			return out // syntax errors are reported by JSON
		}
		if token == json.Delim('}') || token == json.Delim(']') {
			open = open[:len(open)-1]
			continue
		}

		if n := len(open); n > 0 && open[n-1].lines != nil {
			in := &open[n-1]
			if !in.value {
				key, line := token.(string), lineAt(text, int(dec.InputOffset()))
				if first := in.lines[key]; first > 0 {
					out = append(out, fmt.Sprintf("line %d: %q is set in line %d already: the last value wins", line, key, first))
				}
				in.lines[key] = line
			}
			in.value = !in.value
		}

		switch token {
		case json.Delim('{'):
			open = append(open, object{lines: map[string]int{}})
		case json.Delim('['):
			open = append(open, object{})
		}
	}
}

// explainSyntax adds the line and, for common mistakes, a hint to a syntax error.
func explainSyntax(text []byte, at int, err error) error {
	at = min(max(at, 0), len(text))
	before := bytes.TrimRight(text[:at], " \t\r\n")
	for at > 0 && at < len(text) && !utf8.RuneStart(text[at]) {
		at--
	}
	r, _ := utf8.DecodeRune(text[at:])
	last := byte(0)
	if len(before) > 0 {
		last = before[len(before)-1]
	}

	line, hint := lineAt(text, at), ""
	switch {
	case r == '/' || r == '#':
		hint = "JSON has no comments"
	case (r == '}' || r == ']') && last == ',':
		line, hint = lineAt(text, len(before)), "the comma before the closing bracket is one too many"
	case r == ',' && strings.IndexByte(",{[", last) >= 0:
		hint = "one comma is too many"
	case strings.ContainsRune("“”„‟‘’'", r):
		hint = fmt.Sprintf("%c is no quotation mark here: want \"", r)
	case r == '\u00a0' || r == '\u200b' || r == '\ufeff' || r == '\u2003':
		hint = fmt.Sprintf("an invisible character (%U), often copied from web pages: retype this line", r)
	// A string directly follows the end of a value. "e" and "l" are the last letters of true, false and null.
	case r == '"' && slices.Contains([]byte(`"}]el0123456789`), last):
		line, hint = lineAt(text, len(before)), "a comma is missing at the end of the line"
	// The line ends after an odd number of quotation marks, and so inside a string.
	case r == '\n' && bytes.Count(text[bytes.LastIndexByte(text[:at], '\n')+1:at], []byte{'"'})%2 == 1:
		hint = "a quotation mark is missing"
	default:
		return fmt.Errorf("line %d: %w", line, err)
	}
	return fmt.Errorf("line %d: %s (%w)", line, hint, err)
}

// lineAt returns the line number of an offset.
func lineAt(text []byte, at int) int {
	return bytes.Count(text[:min(max(at, 0), len(text))], []byte{'\n'}) + 1
}
