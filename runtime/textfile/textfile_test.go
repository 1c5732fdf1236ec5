package textfile

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// in16 is a text in UTF-16.
func in16(text string, order binary.AppendByteOrder) string {
	var out []byte
	for _, u := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, u)
	}
	return string(out)
}

func TestDecode(t *testing.T) {
	const text = "KEY=größe 🙂\nB=2\n"
	windows := strings.ReplaceAll(text, "\n", "\r\n")

	for name, saved := range map[string]string{
		"clean": text, "line ends": windows, "mark": "\ufeff" + windows,
		"UTF-16":                  in16("\ufeff"+windows, binary.LittleEndian),
		"UTF-16, big":             in16("\ufeff"+text, binary.BigEndian),
		"UTF-16 without a mark":   in16(text, binary.LittleEndian),
		"UTF-16, big, no mark":    in16(text, binary.BigEndian),
		"a mark in front of none": "\ufeff" + text,
	} {
		if got, err := Decode([]byte(saved)); err != nil || string(got) != text {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}

	for saved, want := range map[string]string{
		"a=1\nb=gr\xf6\xdfe\n": "line 2: byte 0xf6 is not UTF-8: save the file as UTF-8", "a=1\nb\x00c": "line 2: a zero byte",
		in16("\ufeffab", binary.LittleEndian)[:5]: "ends in half a character",
	} {
		if _, err := Decode([]byte(saved)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", saved, err, want)
		}
	}

	path := filepath.Join(t.TempDir(), "x.env")
	if err := os.WriteFile(path, []byte("\xff\xfe\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); err == nil || !strings.HasPrefix(err.Error(), path+": ") {
		t.Errorf("the file is not named: %v", err)
	}
}

// TestJSON writes what people get wrong in a file that they edit by hand.
func TestJSON(t *testing.T) {
	for text, want := range map[string]string{
		"{\"a\": 1}\n ": "", "{\"a\": 1,\n}": "line 1: the comma before the closing bracket is one too many",
		"{\n\"a\": [1, 2,\n],\n\"b\": 1}":     "line 2: the comma before",
		"{\n// mine\n\"a\": 1}":               "line 2: JSON has no comments",
		"{\n\"a\": 1 # mine\n}":               "line 2: JSON has no comments",
		"{\n\"a\": true\n\"b\": 1}":           "line 2: a comma is missing at the end of the line",
		"{\n\"a\": \"x\"\n\n\"b\": 1}":        "line 2: a comma is missing",
		"{\n“a”: 1}":                          `line 2: “ is no quotation mark here: want "`,
		"{'a': 1}":                            "line 1: ' is no quotation mark here",
		"{\n\u00a0\"a\": 1}":                  "line 2: an invisible character (U+00A0)",
		"{\"a\": 1,, \"b\": 2}":               "one comma is too many",
		"{\n\"a\": \"x,\n\"b\": 1}":           "line 2: a quotation mark is missing",
		"{\n\"a\": \"C:\\data\"}":             "line 2: invalid character 'd' in string escape code",
		"{\n\"a\": {\"b\": 1}\n\n\n":          "line 2: the text ends in the middle",
		"{}\n{}":                              "line 2: there is more after the end",
		"{\"a\": 1}\n// the end":              "line 2: JSON has no comments",
		"[]":                                  "invalid JSON: line 1: want an object, not a list",
		"{\n\"a\": 1,\n\"b\": {\"x\": True}}": "line 3: invalid character 'T'",
	} {
		var into map[string]any
		err := JSON([]byte(text), &into)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s\n%v, want %s", text, err, want)
		}
	}
}

func TestTwice(t *testing.T) {
	for text, want := range map[string]string{
		`{"a": {"x": 1}, "b": {"x": "a"}, "c": ["a", "a", {"a": 1}]}`:       "",
		"{\"a\": 1,\n\"b\": {\"a\": [1], \"c\": 2,\n\"c\": 1},\n\"a\": {}}": `line 3: "c" is set in line 2 already: the last value wins; line 4: "a" is set in line 1 already: the last value wins`,
		`{"a": 1, "a"`: `line 1: "a" is set in line 1 already: the last value wins`,
	} {
		if got := strings.Join(DuplicateKeys([]byte(text)), "; "); got != want {
			t.Errorf("%s\n%s, want %s", text, got, want)
		}
	}
}

// Nothing that is typed or sent makes the reader panic, and what is JSON stays it.
func FuzzJSON(f *testing.F) {
	for _, s := range []string{"{\"a\": 1,\n}", "\xff\xfea\x00", "{}\n//", "“", "[{\"a\":1,\"a\":2}]", "]"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(_ *testing.T, b []byte) {
		text, err := Decode(b)
		if err != nil {
			return
		}
		var v any
		_ = JSON(text, &v)
		DuplicateKeys(text)
	})
}
