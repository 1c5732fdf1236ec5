package frontend

import (
	"archive/tar"
	"bytes"
	"slices"
	"strings"
	"testing"
)

// FuzzIsArchive begins an archive with any name, and a Dockerfile with any comment.
func FuzzIsArchive(f *testing.F) {
	for _, name := range []string{"a", "ü", strings.Repeat("long", 500)} {
		f.Add(name)
	}

	f.Fuzz(func(t *testing.T, name string) {
		for _, format := range []tar.Format{tar.FormatUSTAR, tar.FormatPAX, tar.FormatGNU} {
			var b bytes.Buffer
			if tar.NewWriter(&b).WriteHeader(&tar.Header{Name: name, Format: format}) == nil && !IsArchive(b.Bytes()[:HeadSize]) {
				t.Errorf("%v is no archive", format)
			}
		}
		if IsArchive([]byte(strings.Repeat("#", 160) + name)) {
			t.Error("a Dockerfile is an archive")
		}
	})
}

func TestIgnored(t *testing.T) {
	for _, text := range []string{"a\nb", "\ufeffa\r\nb\r\n", "a\rb\r", "\xff\xfea\x00\n\x00b\x00", "# B\xfcro\na\nb"} {
		if got, err := Ignored("file", []byte(text)); err != nil || !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}
