// Package textfile reads hand-edited files, which may have a byte-order mark, UTF-16 encoding or CRLF line ends. Errors
// name the line and the cause.
package textfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Read reads and decodes a file. Errors name the file.
func Read(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if b, err = Decode(b); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

// Decode converts text to UTF-8 with LF line ends and no byte-order mark. Text without a mark must be UTF-8.
func Decode(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	if err != nil {
		return nil, err
	}

	// RuneError matches invalid UTF-8, and the replacement for invalid UTF-16. A valid UTF-8 file may contain it.
	if !utf8.Valid(b) {
		if at := bytes.IndexRune(text, utf8.RuneError); at >= 0 {
			return nil, fmt.Errorf("line %d: the text is not UTF-8: save the file as UTF-8", lineAt(text, at))
		}
	}
	if at := bytes.IndexByte(text, 0); at >= 0 {
		return nil, fmt.Errorf("line %d: a zero byte, as in UTF-16 without a byte-order mark: save the file as UTF-8", lineAt(text, at))
	}
	return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), nil
}

// JSON is json.Unmarshal, with the line of a syntax error.
func JSON(text []byte, into any) error {
	err := json.Unmarshal(text, into)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("invalid JSON: line %d: %w", lineAt(text, max(int(syntax.Offset)-1, 0)), err)
	}
	if err != nil {
		return fmt.Errorf("invalid JSON: %w", err)
	}
	return nil
}

func lineAt(text []byte, offset int) int {
	return bytes.Count(text[:offset], []byte("\n")) + 1
}
