// Package textfile reads hand-edited files, which may have a byte-order mark, UTF-16 encoding or CRLF line ends. Errors
// name the line and the cause.
package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"unicode/utf16"
	"unicode/utf8"
)

// Byte-order marks: U+FEFF in each encoding.
const (
	markUTF8  = "\xef\xbb\xbf"
	markUTF16 = "\xff\xfe" // little-endian, as Windows writes it
	markBig   = "\xfe\xff"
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

// Decode converts text to UTF-8 with LF line ends and no byte-order mark.
func Decode(b []byte) ([]byte, error) {
	switch order := utf16Order(b); {
	case order != nil && len(b)%2 != 0:
		return nil, errors.New("the text is in UTF-16 and ends in half a character: save it again, as UTF-8")
	case order != nil:
		b = utf16ToUTF8(b, order)
	}
	b = bytes.TrimPrefix(b, []byte(markUTF8))

	for rest, line := b, 1; len(rest) > 0; {
		r, size := utf8.DecodeRune(rest)
		switch {
		case r == utf8.RuneError && size == 1:
			return nil, fmt.Errorf("line %d: byte 0x%x is not UTF-8: save the file as UTF-8", line, rest[0])
		case r == 0:
			return nil, fmt.Errorf("line %d: a zero byte: this is not a text file", line)
		case r == '\n':
			line++
		}
		rest = rest[size:]
	}

	return bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n")), nil
}

// utf16Order returns the byte order if b is UTF-16, or nil. Without a byte-order mark, it relies on the zero byte of
// the first character.
func utf16Order(b []byte) binary.ByteOrder {
	switch {
	case bytes.HasPrefix(b, []byte(markUTF16)), len(b) > 1 && b[0] != 0 && b[1] == 0:
		return binary.LittleEndian
	case bytes.HasPrefix(b, []byte(markBig)), len(b) > 1 && b[0] == 0 && b[1] != 0:
		return binary.BigEndian
	}
	return nil
}

func utf16ToUTF8(b []byte, order binary.ByteOrder) []byte {
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}
