package archive

import (
	"errors"
	"io"
	"strconv"

	"golang.org/x/sys/unix"
)

// bufferSize is how much of a file is copied at once, in bytes.
const bufferSize = 256 << 10

// rawFile reads a regular file. An os.File would cost each of an archive's many files more system calls.
type rawFile int

// ReadAt implements io.ReaderAt.
func (f rawFile) ReadAt(b []byte, offset int64) (n int, _ error) {
	for n < len(b) {
		got, err := unix.Pread(int(f), b[n:], offset+int64(n))
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return n, err
		case got == 0:
			return n, io.EOF
		default:
			n += got
		}
	}
	return n, nil
}

// Seek implements io.Seeker.
func (f rawFile) Seek(offset int64, whence int) (int64, error) {
	return unix.Seek(int(f), offset, whence)
}

// openFDs opens /proc/self/fd for reopenAt.
func openFDs() (int, error) {
	fds, err := unix.Open("/proc/self/fd", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	return fds, withPath("/proc/self/fd", err)
}

// reopenAt is like reopen, but does not look up /proc/self/fd again.
//
// Opening a name for reading at once would save this step. But a container could put a device under the name just then,
// and opening a device can have effects.
func reopenAt(fds, fd int) (rawFile, error) {
	n, err := unix.Openat(fds, strconv.Itoa(fd), reopenFlags, 0)
	return rawFile(n), err
}
