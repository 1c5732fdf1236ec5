package frontend

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"

	"github.com/moby/buildkit/util/archiveutil"
	"github.com/moby/patternmatcher/ignorefile"

	"github.com/minictl/minictl/runtime/textfile"
)

// HeadSize is how much of a file IsArchive needs: one block of tar.
const HeadSize = 512

// IsArchive tells a context from a Dockerfile. A valid first block is enough, since pax records and GNU's long names put the
// first file's header at any distance.
func IsArchive(head []byte) bool {
	if compressed := archiveutil.IsArchive(head); compressed || len(head) < HeadSize {
		return compressed
	}
	_, err := tar.NewReader(bytes.NewReader(head[:HeadSize])).Next()
	return !errors.Is(err, tar.ErrHeader)
}

// IgnoreText returns a .dockerignore as BuildKit can read it. In UTF-16, as PowerShell writes it, or with CR alone between the
// lines, it would match nothing. Other bytes stay: a file's name need not be UTF-8.
func IgnoreText(text []byte) (_ []byte, err error) {
	if bytes.IndexByte(text, 0) >= 0 {
		text, err = textfile.Decode(text)
	}
	if !bytes.Contains(text, []byte("\n")) {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return text, err
}

// Ignored returns the patterns of a .dockerignore. Its name is for errors.
func Ignored(name string, text []byte) (patterns []string, err error) {
	if text, err = IgnoreText(text); err == nil {
		patterns, err = ignorefile.ReadAll(bytes.NewReader(text))
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return patterns, nil
}
