package image

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/containerd/errdefs"
)

// CopyArchive copies an uncompressed image archive, and fails at the first entry that escapes it through an absolute
// name, ".." or a link. The entries are never extracted here, but such an archive is hostile or broken.
func CopyArchive(w io.Writer, r io.Reader) error {
	tr, tw := tar.NewReader(r), tar.NewWriter(w)
	buf := make([]byte, 1<<20)
	for {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return tw.Close()
		}
		if err != nil {
			return fmt.Errorf("read image archive: %w: %w", err, errdefs.ErrInvalidArgument)
		}

		if err := checkEntry(h); err != nil {
			return err
		}
		if err := tw.WriteHeader(h); err != nil {
			return fmt.Errorf("copy image archive: %s: %w", h.Name, err)
		}
		if _, err := io.CopyBuffer(tw, tr, buf); err != nil {
			return fmt.Errorf("copy image archive: %s: %w", h.Name, err)
		}
	}
}

func checkEntry(h *tar.Header) error {
	if !inside(h.Name) {
		return fmt.Errorf("image archive: entry %q leads out of the archive: %w", h.Name, errdefs.ErrInvalidArgument)
	}

	// A sparse entry of a few bytes can stand for terabytes of zeros; docker save and builders write none.
	for k := range h.PAXRecords {
		if strings.HasPrefix(k, "GNU.sparse.") {
			return fmt.Errorf("image archive: entry %q is sparse: %w", h.Name, errdefs.ErrInvalidArgument)
		}
	}

	switch h.Typeflag {
	case tar.TypeReg, tar.TypeDir, tar.TypeXGlobalHeader:
		return nil
	case tar.TypeSymlink: // relative to its directory; old versions of docker save link identical layers
		if path.IsAbs(h.Linkname) || !inside(path.Join(path.Dir(h.Name), h.Linkname)) {
			return fmt.Errorf("image archive: link %q to %q leads out of the archive: %w", h.Name, h.Linkname, errdefs.ErrInvalidArgument)
		}
		return nil
	case tar.TypeLink: // relative to the archive
		if !inside(h.Linkname) {
			return fmt.Errorf("image archive: link %q to %q leads out of the archive: %w", h.Name, h.Linkname, errdefs.ErrInvalidArgument)
		}
		return nil
	}
	return fmt.Errorf("image archive: entry %q is neither file, directory nor link: %w", h.Name, errdefs.ErrInvalidArgument)
}

func inside(name string) bool {
	clean := path.Clean(name)
	return !path.IsAbs(clean) && clean != ".." && !strings.HasPrefix(clean, "../")
}
