//go:build !linux

package container

// Without Linux's openat2, the local side of cp is docker's own.

import (
	"cmp"
	"context"
	"io"
	"path"
	"path/filepath"

	"github.com/moby/go-archive"
)

// localSource is a local path that is copied.
type localSource struct {
	content io.ReadCloser
	name    string // name in the archive; "." for only a directory's contents
	isDir   bool
}

// openLocal opens a source. It follows a symlink only if follow is set or p ends in a slash.
func openLocal(p string, follow bool) (*localSource, error) {
	abs, err := absolute(p)
	if err != nil {
		return nil, err
	}

	info, err := archive.CopyInfoSourcePath(abs, follow)
	if err != nil {
		return nil, err
	}

	content, err := archive.TarResource(info)
	return &localSource{content, cmp.Or(info.RebaseName, filepath.Base(info.Path)), info.IsDir}, err
}

func (s *localSource) close() { _ = s.content.Close() }

// pack streams the source as an archive. Errors reach only its reader.
func (s *localSource) pack(_ context.Context, name string) (content io.ReadCloser, failed func() error) {
	return archive.RebaseArchiveEntries(s.content, s.name, name), func() error { return nil }
}

// saveLocal copies a container's archive to dest.
func saveLocal(_ context.Context, content io.Reader, from containerSource, dest string) error {
	abs, err := absolute(dest)
	if err != nil {
		return err
	}

	if from.resolved != from.path {
		renamed := archive.RebaseArchiveEntries(content, path.Base(from.resolved), path.Base(from.path))
		defer renamed.Close()
		content = renamed
	}
	return archive.CopyTo(content, archive.CopyInfo{Path: from.path, Exists: true, IsDir: from.isDir}, abs)
}

// absolute is like filepath.Abs, but keeps a trailing "/" or "/.", which change what cp does.
func absolute(p string) (string, error) {
	abs, err := filepath.Abs(p)
	return archive.PreserveTrailingDotOrSeparator(abs, p), err
}
