package archive

import (
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// ErrNotRegular is Head's error for a directory, a device or a pipe.
var ErrNotRegular = errors.New("not a regular file")

// Head returns up to limit bytes from the beginning of a regular file. It never opens a device or a pipe.
func (r *Root) Head(p string, limit int64) ([]byte, error) {
	fd, err := r.open(p, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, withPath(p, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, fmt.Errorf("%s is %w", p, ErrNotRegular)
	}

	f, err := reopen(fd)
	if err != nil {
		return nil, withPath(p, err)
	}
	defer f.Close()

	// The files of /proc have the size 0, and reading one may block.
	return io.ReadAll(io.LimitReader(f, min(limit, st.Size)))
}
