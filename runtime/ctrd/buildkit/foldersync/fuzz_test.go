//go:build linux

package foldersync

import (
	"bytes"
	"encoding/gob"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/tonistiigi/fsutil/types"
)

// oneWay reads from a peer, and discards what is sent to it.
func oneWay(stream []byte) io.ReadWriter {
	return struct {
		io.Reader
		io.Writer
	}{bytes.NewReader(stream), io.Discard}
}

func encode(f *testing.F, values ...any) []byte {
	f.Helper()
	var stream bytes.Buffer
	out := gob.NewEncoder(&stream)
	for _, value := range values {
		if err := out.Encode(value); err != nil {
			f.Fatal(err)
		}
	}
	return stream.Bytes()
}

// Whatever a client answers, the builder neither panics nor changes anything beside its copy.
func FuzzAnswer(f *testing.F) {
	file := func(path string, mode fs.FileMode, link string) entry {
		return entry{Stat: &types.Stat{Path: path, Mode: uint32(mode | 0o755), Linkname: link}, Fingerprint: 2}
	}
	f.Add(encode(f, summary{HasNew: true}, file("a", fs.ModeDir, ""), file("a/f", 0, ""), []byte("text"), []byte{},
		file("b", 0, "a/f"), file("c", fs.ModeSymlink, "a"), file("d", fs.ModeNamedPipe, ""), entry{}))
	f.Add(encode(f, summary{Outdated: []Fingerprint{1}}, file("old", fs.ModeDir, ""), file("old/f", 0, ""), []byte{}, entry{}))
	f.Add(encode(f, summary{HasNew: true}, file("a", fs.ModeSymlink, ".."), file("b", 0, "a/beside"), entry{}))
	f.Add(encode(f, summary{HasNew: true}, file(".", fs.ModeSymlink, "."), file("b", fs.ModeDir, ""), entry{}))

	f.Fuzz(func(t *testing.T, stream []byte) {
		p := newPair(t)
		beside := filepath.Join(p.to, "beside")
		dir := filepath.Join(p.to, "copy")
		if err := errors.Join(os.WriteFile(beside, nil, 0o600), os.Mkdir(dir, 0o700), os.Symlink("..", dir+"/old")); err != nil {
			t.Fatal(err)
		}
		before, _ := os.Stat(beside)

		if changes, err := requestOn(oneWay(stream), "context", Filter{}, Listing{"old": 1}); err == nil {
			_ = changes.Apply(t.Context(), dir, p.checksums())
		}

		entries, _ := os.ReadDir(p.to)
		after, err := os.Stat(beside)
		if err != nil || len(entries) != 2 || !reflect.DeepEqual(before.Sys(), after.Sys()) {
			t.Errorf("beside the copy are %v, and the file has changed from %+v to %+v", entries, before, after)
		}
	})
}

// Whatever a builder asks for, the client neither panics nor opens anything outside the folder.
func FuzzRequest(f *testing.F) {
	dir := f.TempDir()
	if err := errors.Join(os.Mkdir(dir+"/a", 0o700), os.WriteFile(dir+"/a/f", nil, 0o600), os.Symlink("..", dir+"/link")); err != nil {
		f.Fatal(err)
	}
	f.Add(encode(f, request{Folder: "context", Have: []Fingerprint{1, 2}}))
	filter := Filter{Include: []string{"**/f"}, Exclude: []string{"!a"}, Follow: []string{"link/*"}}
	f.Add(encode(f, request{Folder: "context", Filter: filter}))

	f.Fuzz(func(t *testing.T, stream []byte) {
		folders := Folders{"context": {Dir: dir, Open: func(path string) (io.ReadCloser, error) {
			if path != "a/f" {
				t.Errorf("opened %q", path)
			}
			return nil, fs.ErrNotExist
		}}}
		_ = folders.serve(t.Context(), oneWay(stream), time.Now)
	})
}
