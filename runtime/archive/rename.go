package archive

import (
	"archive/tar"
	"errors"
	"io"
	"path"
	"strings"
)

// Rename returns the archive with oldPrefix replaced by newPrefix in its paths and hard link targets, as cp needs for a
// destination with another name. The caller must close the reader.
func Rename(in io.Reader, oldPrefix, newPrefix string) io.ReadCloser {
	r, w := io.Pipe()
	go func() { _ = w.CloseWithError(rename(in, w, oldPrefix, newPrefix)) }()
	return r
}

func rename(in io.Reader, out io.Writer, from, to string) error {
	tr, tw := tar.NewReader(in), tar.NewWriter(out)
	for {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return tw.Close()
		}
		if err != nil {
			return badArchive(err)
		}

		h.Name = renamed(h.Name, from, to)
		if h.Typeflag == tar.TypeLink {
			h.Linkname = renamed(h.Linkname, from, to)
		}
		// The entry may have been read as USTAR, which holds only short ASCII names.
		h.Format = tar.FormatPAX
		if err := tw.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(tw, tr); err != nil {
			return err
		}
	}
}

// renamed preserves a directory's trailing slash. A from of "." or "/" matches every entry.
func renamed(name, from, to string) string {
	clean, top := path.Clean("/"+name), path.Clean("/"+from)
	rest, ok := strings.CutPrefix(clean, strings.TrimSuffix(top, "/")+"/")
	switch {
	case clean == top:
		rest = ""
	case !ok:
		return name
	}
	out := path.Join(to, rest)
	if strings.HasSuffix(name, "/") {
		out += "/"
	}
	return out
}
