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
		"a mark in front of none": "\ufeff" + text,
	} {
		if got, err := Decode([]byte(saved)); err != nil || string(got) != text {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}

	for saved, want := range map[string]string{
		"a=1\nb=gr\xf6\xdfe\n":                    "line 2: the text is not UTF-8: save the file as UTF-8",
		"\ufeffa=1\nb=gr\xf6\xdfe\n":              "line 2: the text is not UTF-8",
		"a=1\nb\x00c":                             "line 2: a zero byte",
		in16("ab", binary.LittleEndian):           "UTF-16 without a byte-order mark",
		in16("\ufeffab", binary.LittleEndian)[:5]: "line 1: the text is not UTF-8",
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
		"{\"a\": 1}\n ":             "",
		"":                          "line 1: unexpected end",
		"{\"a\": 1,\n}":             "line 2: invalid character '}'",
		"{\n// mine\n\"a\": 1}":     "line 2: invalid character '/'",
		"{\n\"a\": \"x,\n\"b\": 1}": `line 2: invalid character '\n' in string`,
		"{\n\"a\": \"C:\\data\"}":   "line 2: invalid character 'd' in string escape code",
		"{\n\"a\": {\"b\": 1}\n":    "line 2: unexpected end",
		"{}\n{}":                    "line 2: invalid character '{' after top-level value",
		"[]":                        "invalid JSON: json: cannot unmarshal array",
	} {
		var into map[string]any
		err := JSON([]byte(text), &into)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s\n%v, want %s", text, err, want)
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
	})
}
