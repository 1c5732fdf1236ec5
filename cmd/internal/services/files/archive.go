package files

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/archive"
)

// CheckArchive refuses data that is not a gzipped tar archive of files, directories and links within the limits.
func CheckArchive(data []byte) error {
	if err := checkArchive(data); err != nil {
		return fmt.Errorf("invalid archive: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	return nil
}

func checkArchive(data []byte) error {
	flat, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return err
	}

	// Headers and padding count too, or they could keep this busy.
	bounded := &io.LimitedReader{R: flat, N: 2 * api.MaxArchiveSize}
	archive, c := tar.NewReader(bounded), contents{kinds: map[string]byte{".": tar.TypeDir}}
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = c.add(h)
		}
		if err != nil {
			return err
		}
	}

	if _, err := io.Copy(io.Discard, bounded); err != nil || bounded.N > 0 { // up to the checksum
		return err
	}
	return errTooLarge
}

var errTooLarge = fmt.Errorf("it unpacks to more than %d MiB or %d files", api.MaxArchiveSize>>20, api.MaxArchiveEntries)

// contents is what an archive's entries have made so far.
type contents struct {
	kinds   map[string]byte // by path, including the directories that are only implied
	size    int64
	entries int
}

func (c *contents) add(h *tar.Header) error {
	name := path.Clean(h.Name)
	switch h.Typeflag {
	case tar.TypeXGlobalHeader:
		return nil
	case tar.TypeLink:
		if c.kinds[path.Clean(h.Linkname)] != tar.TypeReg {
			return fmt.Errorf("%q is a hard link to no file of the archive", h.Name)
		}
	case tar.TypeReg, tar.TypeDir, tar.TypeSymlink:
	default:
		return fmt.Errorf("%q is not a file, a directory or a link", h.Name)
	}

	if was, seen := c.kinds[name]; !filepath.IsLocal(name) || seen && was != h.Typeflag {
		return fmt.Errorf("%q leads out of the archive, or is in it twice", h.Name)
	}
	c.kinds[name] = h.Typeflag

	for dir := path.Dir(name); c.kinds[dir] != tar.TypeDir && len(c.kinds) <= api.MaxArchiveEntries; dir = path.Dir(dir) {
		if _, seen := c.kinds[dir]; seen {
			return fmt.Errorf("%q is below %q, which is not a directory", h.Name, dir)
		}
		c.kinds[dir] = tar.TypeDir
	}

	c.entries++
	if h.Size > api.MaxArchiveSize-c.size || max(c.entries, len(c.kinds)) > api.MaxArchiveEntries {
		return errTooLarge
	}
	c.size += max(h.Size, 0)
	return nil
}

// unpack makes dir the directory that an archive holds. Without an entry of its own it is root's, and readable by all.
func unpack(ctx context.Context, dir string, data []byte) error {
	if err := CheckArchive(data); err != nil { // this host does not rely on the check of the one that has stored it
		return err
	}
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700), os.Chmod(dir, 0o755)); err != nil {
		return err
	}

	root, err := archive.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return root.Unpack(ctx, bytes.NewReader(data), "/", archive.UnpackOptions{Exact: true})
}
