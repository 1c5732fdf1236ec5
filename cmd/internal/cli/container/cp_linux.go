package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/minictl/minictl/runtime/archive"
)

// localSource is a local path that is copied.
type localSource struct {
	root  *archive.Root
	path  string // below root
	name  string // name in the archive; "." for only a directory's contents
	isDir bool
}

// openLocal opens a source. It follows a symlink only if follow is set or p ends in a slash. The copy keeps the link's
// name.
func openLocal(p string, follow bool) (*localSource, error) {
	abs, err := absolute(p)
	if err != nil {
		return nil, err
	}

	st, err := os.Lstat(abs)
	if err != nil {
		return nil, err
	}

	s := &localSource{name: archive.ArchiveName(archive.Clean(abs))}
	if st.Mode()&fs.ModeSymlink != 0 && follow || assertsDir(abs) {
		if abs, err = filepath.EvalSymlinks(abs); err != nil {
			return nil, err
		}
		if st, err = os.Stat(abs); err != nil {
			return nil, err
		}
		if assertsDir(p) && !st.IsDir() {
			return nil, fmt.Errorf("%s: not a directory", p)
		}
	}

	s.isDir, s.path = st.IsDir(), filepath.Base(abs)
	s.root, err = archive.Open(filepath.Dir(abs))
	return s, err
}

func (s *localSource) close() { _ = s.root.Close() }

// pack streams the source as an archive. failed stops the packing and returns its error, if any.
func (s *localSource) pack(ctx context.Context, name string) (content io.ReadCloser, failed func() error) {
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := s.root.Pack(ctx, w, s.path, archive.PackOptions{Name: name})
		_ = w.CloseWithError(err)
		done <- err
	}()
	return r, func() error {
		_ = r.Close()
		if err := <-done; !errors.Is(err, io.ErrClosedPipe) {
			return err
		}
		return nil
	}
}

// absolute is like filepath.Abs, but keeps a trailing "/" or "/.", which change what cp does.
func absolute(p string) (string, error) {
	abs, err := filepath.Abs(p)
	if err != nil {
		return "", err
	}
	switch {
	case p == "." || len(p) > 1 && p[len(p)-2:] == "/.":
		return abs + "/.", nil
	case p[len(p)-1] == '/' && abs != "/":
		return abs + "/", nil
	}
	return abs, nil
}

// maxLinks limits the symlinks followed for one destination, as the kernel does.
const maxLinks = 40

// localDest stats a destination. It follows symlinks, including dangling ones.
func localDest(dest string) (real string, exists, isDir bool, err error) {
	real, err = absolute(dest)
	for range maxLinks {
		if err != nil {
			return "", false, false, err
		}

		st, serr := os.Lstat(real)
		if errors.Is(serr, fs.ErrNotExist) {
			return real, false, false, parentExists(real)
		}
		if serr != nil {
			return "", false, false, serr
		}
		if st.Mode()&fs.ModeSymlink == 0 {
			return real, true, st.IsDir(), nil
		}

		var target string
		if target, err = os.Readlink(real); err == nil && !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(real), target)
		}
		real = target
	}
	return "", false, false, fmt.Errorf("%s: too many links", dest)
}

func parentExists(p string) error {
	st, err := os.Stat(filepath.Dir(filepath.Clean(p)))
	if err != nil {
		return fmt.Errorf("invalid output path: directory %q does not exist", filepath.Dir(filepath.Clean(p)))
	}
	if !st.IsDir() {
		return fmt.Errorf("invalid output path: %q is not a directory", filepath.Dir(filepath.Clean(p)))
	}
	return nil
}

// saveLocal copies a container's archive to dest.
func saveLocal(ctx context.Context, content io.Reader, from containerSource, dest string) error {
	real, exists, isDir, err := localDest(dest)
	if err != nil {
		return err
	}

	to, err := place(archive.ArchiveName(archive.Clean(from.path)), from.isDir, real, exists, isDir)
	if err != nil {
		return fmt.Errorf("%s: %w", dest, err)
	}
	return unpackLocal(ctx, content, archive.ArchiveName(archive.Clean(from.resolved)), to)
}

// unpackLocal extracts a container's archive. The container is untrusted, so no entry may escape the directory, and all
// files belong to the current user.
func unpackLocal(ctx context.Context, content io.Reader, name string, to copyTarget) error {
	root, err := archive.Open(to.dir)
	if err != nil {
		return err
	}
	defer root.Close()

	opts := archive.UnpackOptions{KeepKind: true, NoChown: true}
	if name != to.name {
		opts.Rename = &archive.Rename{From: name, To: to.name}
	}
	return root.Unpack(ctx, content, "/", opts)
}
