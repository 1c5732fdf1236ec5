// Package upload finds out how a directory differs from the image that a deploy has made of it, and writes the differences as the next
// layer; see api/upload.go.
package upload

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
)

// Listing describes the files in an image. It is stored there, so its JSON must stay readable. The zero value stands for no image.
type Listing struct {
	Files []File // each after its directory; the first is the root, "."
	// Layers counts the image's layers, and Bytes the contents of all files in them, including those that later layers hide.
	Layers int
	Bytes  int64
}

// File is a regular file, a symbolic link or a directory.
type File struct {
	Name, Link []byte `json:",omitempty"` // JSON's strings cannot hold every name
	Type       byte   // as in tar.Header
	Mode       int64
	UID, GID   int
	Size       int64
	Digest     digest.Digest `json:",omitempty"`

	localPath string    // empty for a mount point that is only in the image
	modTime   time.Time // no reason to send a file
}

func (f File) equal(o File) bool {
	return f.Type == o.Type && f.Mode == o.Mode && f.UID == o.UID && f.GID == o.GID && f.Digest == o.Digest && bytes.Equal(f.Link, o.Link)
}

// ReadListing reads the file api.UploadListing.
func ReadListing(r io.Reader) (l Listing, err error) {
	plain, err := gzip.NewReader(r)
	if err == nil {
		err = json.NewDecoder(plain).Decode(&l)
	}
	return l, err
}

func (l Listing) encode() []byte {
	var packed bytes.Buffer
	zip := gzip.NewWriter(&packed)
	_ = json.NewEncoder(zip).Encode(l) // into memory
	_ = zip.Close()
	return packed.Bytes()
}

func (l Listing) byName() map[string]File {
	files := make(map[string]File, len(l.Files))
	for _, f := range l.Files {
		files[string(f.Name)] = f
	}
	return files
}

// Headers returns the type, the owner and the mode of each file, by name.
func (l Listing) Headers() map[string]*tar.Header {
	headers := make(map[string]*tar.Header, len(l.Files))
	for _, f := range l.Files {
		headers[string(f.Name)] = f.header()
	}
	return headers
}

// Walk calls visit for the root of a tree, as ".", and for each file after its directory.
type Walk func(visit func(localPath string, h *tar.Header) error) error

// list describes a tree. It reads every file, because a build may give each version of a file the same size and time.
func list(walk Walk) (files []File, _ error) {
	err := walk(func(localPath string, h *tar.Header) error {
		name := path.Clean(h.Name)
		if strings.HasPrefix(path.Base(name), whiteoutPrefix) {
			return fmt.Errorf("%s has a name that images cannot hold: rename it", name)
		}

		f := File{Name: []byte(name), Link: []byte(h.Linkname), Type: h.Typeflag, Mode: h.Mode, UID: h.Uid, GID: h.Gid, Size: h.Size}
		f.localPath = localPath
		f.modTime = h.ModTime

		var err error
		if f.Size > 0 {
			f.Digest, err = f.copyTo(io.Discard)
		}
		files = append(files, f)
		return err
	})
	return files, err
}

// copyTo writes a regular file's content, and returns its digest.
func (f File) copyTo(w io.Writer) (digest.Digest, error) {
	content, err := os.Open(f.localPath)
	if err != nil {
		return "", err
	}
	defer content.Close()

	sum := digest.Canonical.Digester()
	if _, err := io.Copy(io.MultiWriter(w, sum.Hash()), io.LimitReader(content, f.Size)); err != nil {
		return "", err
	}
	return sum.Digest(), nil
}
