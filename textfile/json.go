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

// JSON reads a decoded text, which has to hold one value, into a variable. What is wrong is told by line and cause.
func JSON(text []byte, into any) error {
	dec := json.NewDecoder(bytes.NewReader(text))
	err := dec.Decode(into)

	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		return fmt.Errorf("invalid JSON: %w", mistake(text, int(syntax.Offset)-1, err))
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("invalid JSON: line %d: the text ends in the middle: a bracket or a quotation mark is missing", lineAt(text, len(bytes.TrimSpace(text))))
	case errors.As(err, &kind):
		return fmt.Errorf("invalid JSON: line %d: %s", lineAt(text, int(kind.Offset)), wanted(kind))
	case err != nil:
		return err
	}

	end := int(dec.InputOffset())
	if rest := bytes.TrimLeft(text[end:], " \t\r\n"); len(rest) > 0 {
		at := len(text) - len(rest)
		return fmt.Errorf("invalid JSON: %w", mistake(text, at, fmt.Errorf("there is more after the end: %.20q", rest)))
	}
	return nil
}

// wanted says a mistake of kind without the names of Go's types.
func wanted(kind *json.UnmarshalTypeError) string {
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

	said := fmt.Sprintf("want %s, not %s", want, strings.ReplaceAll(kind.Value, "array", "a list"))
	if kind.Field != "" {
		said = kind.Field + ": " + said
	}
	return said
}

// Twice names the keys that stand in one object more than once, with their lines. Of those the last one holds, as everywhere
// in Go.
func Twice(text []byte) (out []string) {
	type object struct {
		lines map[string]int // nil for a list
		value bool           // what comes next is a key's value
	}
	var open []object
	dec := json.NewDecoder(bytes.NewReader(text))

	for {
		token, err := dec.Token()
		if err != nil {
			return out // JSON has said what is wrong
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
					out = append(out, fmt.Sprintf("line %d: %q stands in line %d already: this one holds", line, key, first))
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

// mistake says what people mean by a character that cannot stand where it does.
func mistake(text []byte, at int, err error) error {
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

	line, says := lineAt(text, at), ""
	switch {
	case r == '/' || r == '#':
		says = "JSON has no comments"
	case (r == '}' || r == ']') && last == ',':
		line, says = lineAt(text, len(before)), "the comma before the closing bracket is one too many"
	case r == ',' && strings.IndexByte(",{[", last) >= 0:
		says = "one comma is too many"
	case strings.ContainsRune("“”„‟‘’'", r):
		says = fmt.Sprintf("%c is no quotation mark here: want \"", r)
	case r == '\u00a0' || r == '\u200b' || r == '\ufeff' || r == '\u2003':
		says = fmt.Sprintf("an invisible character (%U), as pages are copied with: type this line anew", r)
	case r == '"' && slices.Contains([]byte(`"}]el0123456789`), last):
		line, says = lineAt(text, len(before)), "a comma is missing at the end of the line"
	case r == '\n' && bytes.Count(text[bytes.LastIndexByte(text[:at], '\n')+1:at], []byte{'"'})%2 == 1:
		says = "a quotation mark is missing"
	default:
		return fmt.Errorf("line %d: %w", line, err)
	}
	return fmt.Errorf("line %d: %s (%w)", line, says, err)
}

// lineAt is the number of the line that an offset is in.
func lineAt(text []byte, at int) int {
	return bytes.Count(text[:min(max(at, 0), len(text))], []byte{'\n'}) + 1
}
