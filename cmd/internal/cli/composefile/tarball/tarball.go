// Package tarball packs a client's files as a bind mount would show them to a container.
package tarball

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Tree is a file or a directory of this client. It need not exist.
type Tree struct {
	Root string
	// Points are paths below Root that must exist, with true for directories: nothing can be created in a read-only mount.
	Points map[string]bool
}

// Packing says how much of a tree an archive keeps.
type Packing int

// The ways to pack.
const (
	Wholly   Packing = iota // with times, and without the sockets and devices that a copy has no use for
	Timeless                // the same bytes for the same files, or an error if one is special
)

// Pack writes the tree as a tar archive. A file is the archive's only entry.
func (t Tree) Pack(w io.Writer, how Packing) error {
	p := packer{tar.NewWriter(w), how, map[string]bool{}}
	root, err := filepath.EvalSymlinks(t.Root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = p.point(".", true)
	case err == nil:
		err = filepath.WalkDir(root, func(at string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if at == root && !d.IsDir() {
				return p.add(at, filepath.Base(t.Root), d)
			}
			rel, _ := filepath.Rel(root, at) // it lies below
			return p.add(at, filepath.ToSlash(rel), d)
		})
	}
	if err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(t.Points)) {
		if err := p.point(name, t.Points[name]); err != nil {
			return err
		}
	}
	return p.Close()
}

type packer struct {
	*tar.Writer
	how     Packing
	written map[string]bool // true for directories
}

func (p packer) add(at, name string, d fs.DirEntry) error {
	info, err := d.Info()
	if err != nil {
		return err
	}

	var link string
	switch kind := info.Mode().Type(); {
	case kind == fs.ModeSymlink:
		if link, err = os.Readlink(at); err != nil {
			return err
		}
	case kind == 0, kind == fs.ModeDir:
	case p.how == Wholly:
		return nil
	default:
		return fmt.Errorf("%s in it is neither a file nor a directory", name)
	}

	h, err := Header(info, filepath.ToSlash(link))
	if err != nil {
		return err
	}
	if p.how == Timeless {
		h.ModTime = time.Time{}
	}
	if err := p.begin(name, h); err != nil || h.Typeflag != tar.TypeReg {
		return err
	}

	f, err := os.Open(at)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.CopyN(p, f, h.Size)
	return err
}

// point adds an empty directory or file and its parents, unless the archive has the path or leaves it through a link.
func (p packer) point(name string, isDir bool) error {
	if _, ok := p.written[name]; ok {
		return nil
	}
	if name != "." {
		if err := p.point(path.Dir(name), true); err != nil || !p.written[path.Dir(name)] {
			return err
		}
	}

	if isDir {
		return p.begin(name, &tar.Header{Typeflag: tar.TypeDir, Mode: 0o755})
	}
	return p.begin(name, &tar.Header{Typeflag: tar.TypeReg, Mode: 0o644})
}

func (p packer) begin(name string, h *tar.Header) error {
	if p.how == Timeless && len(p.written) == api.MaxArchiveEntries {
		return fmt.Errorf("it has more than %d files", api.MaxArchiveEntries)
	}

	h.Name, p.written[name] = name, h.Typeflag == tar.TypeDir
	if p.written[name] {
		h.Name = strings.TrimSuffix(name, "/") + "/"
	}
	return p.WriteHeader(h)
}

// Header describes a file as a bind mount would show it to a container.
func Header(info fs.FileInfo, link string) (*tar.Header, error) {
	h, err := tar.FileInfoHeader(nameless{info}, link)
	if err != nil {
		return nil, err
	}

	h.AccessTime, h.ChangeTime = time.Time{}, time.Time{}
	if runtime.GOOS == "windows" { // it has no modes, and scripts must run
		h.Mode = 0o755
	}
	return h, nil
}

// nameless keeps package tar from looking up the names of a file's owners, which mean nothing in a container.
type nameless struct{ fs.FileInfo }

// Uname implements tar.FileInfoNames.
func (nameless) Uname() (string, error) { return "", nil }

// Gname implements tar.FileInfoNames.
func (nameless) Gname() (string, error) { return "", nil }
