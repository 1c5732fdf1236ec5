package diskspace

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// A ballast is a 50th of its file system, up to ballastBytes. It consists of many files, because inodes can run out too.
const (
	ballastFiles         = 256
	ballastBytes         = 64 << 20
	ballastBytesInMemory = 4 << 20 // the limit on a tmpfs
)

// Ballast is a directory of files that only take up space, so that a program can free some to start on a full disk. The
// free space that the function Keep reserves is not enough for that: Keep limits only minictl's own writes, and
// containers can still fill the disk.
type Ballast string

// Fill creates the files that are missing. Where the file system supports fallocate, they have blocks but no length, so
// a backup of the directory copies nothing.
func (b Ballast) Fill() error {
	if err := os.MkdirAll(string(b), 0o700); err != nil {
		return err
	}
	st, err := At(string(b))() // statfs
	if err != nil {
		return err
	}

	total := min(int64(st.Blocks)*int64(st.Bsize)/share, ballastBytes)
	if st.Type == unix.TMPFS_MAGIC {
		total = min(total, ballastBytesInMemory)
	}
	for i := range ballastFiles {
		if err := allocate(filepath.Join(string(b), strconv.Itoa(i)), max(total/ballastFiles, 1)); err != nil {
			return err
		}
	}
	return nil
}

// allocate creates a file that takes up size bytes, unless it exists.
func allocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()

	err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
	if errors.Is(err, unix.EOPNOTSUPP) {
		_, err = io.CopyN(f, rand.Reader, size) // a file system may compress zeros away
	}
	if err != nil {
		return errors.Join(fmt.Errorf("allocate %s: %w", path, err), os.Remove(path))
	}
	return nil
}

// ReleaseIfFull deletes half of the files if the file system is full. The other half is kept for the next start,
// because the program that filled the disk may use up the freed space too.
func (b Ballast) ReleaseIfFull() {
	dir, err := os.Open(string(b))
	if err != nil {
		return // it has never been filled
	}
	defer dir.Close()
	if !At(string(b)).Usage().IsFull() {
		return
	}

	// After any error, the caller's first write reports the full disk.
	names, _ := dir.Readdirnames(0)
	for _, name := range names[len(names)/2:] {
		_ = os.Remove(filepath.Join(string(b), name))
	}
	_ = dir.Sync() // ext4 reuses freed blocks only after a commit
}
