//go:build linux

package logs

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// gzSuffix ends the names of rotated files that are compressed.
const gzSuffix = ".gz"

// fileID identifies a log file across renames and compression. The inode number alone is not enough, because it is
// reused.
type fileID struct {
	inode uint64
	born  int64 // birth time in Unix ns; 0 if the file system has none
}

func identify(f *os.File) (fileID, error) {
	var st unix.Statx_t
	if err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return fileID{}, &os.PathError{Op: "statx", Path: f.Name(), Err: err}
	}
	id := fileID{inode: st.Ino}
	if st.Mask&unix.STATX_BTIME != 0 {
		id.born = st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
	}
	return id, nil
}

func (id fileID) String() string { return fmt.Sprintf("%d/%d", id.inode, id.born) }

// compress replaces a rotated file by its compressed form. When that fails the file stays as it is.
func compress(path string) (err error) {
	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()

	id, err := identify(in)
	if err != nil {
		return err
	}

	times, err := (&cursor{f: in}).readTimes(math.MaxInt64)
	if err != nil {
		return err
	}

	out, err := os.OpenFile(path+gzSuffix+".tmp", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(out.Name())
		}
	}()

	zip := gzip.NewWriter(out)
	// The ID lets a reader recognize the file that it has read before the compression, and the times let it skip the file.
	zip.Comment = fmt.Sprintf("%s %d %d", id, times.Earliest, times.Latest)
	_, err = io.Copy(zip, in)
	if err := errors.Join(err, zip.Close(), out.Sync(), out.Close()); err != nil {
		return err
	}

	if err := os.Rename(out.Name(), path+gzSuffix); err != nil {
		return err
	}
	return os.Remove(path)
}

// removeLeftovers cleans up after a crash during compress: a partial compressed file, or the original beside a complete
// one.
func removeLeftovers(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	for _, e := range entries {
		name := e.Name()
		plain, isGz := strings.CutSuffix(name, gzSuffix)
		switch {
		case !strings.HasPrefix(name, fileName+"."):
			continue
		case strings.HasSuffix(name, gzSuffix+".tmp"):
			plain = name // in this case, the partial file itself is removed
		case !isGz:
			continue
		}
		if err := os.Remove(filepath.Join(dir, plain)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// openLog opens a log file or its compressed form.
func openLog(path string) (*cursor, error) {
	f, err := os.Open(path)
	compressed := false
	if errors.Is(err, os.ErrNotExist) {
		compressed = true
		f, err = os.Open(path + gzSuffix)
	}
	if err != nil {
		return nil, err
	}

	c := &cursor{f: f, compressed: compressed}
	if c.info, err = f.Stat(); err == nil {
		c.size = c.info.Size()
		c.id, err = c.identify()
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return c, nil
}

// identify returns the ID of the cursor's file. A compressed file has the ID of its original, and may have c.times.
func (c *cursor) identify() (id fileID, err error) {
	if !c.compressed {
		return identify(c.f)
	}
	zip, err := gzip.NewReader(io.NewSectionReader(c.f, 0, c.info.Size()))
	if err != nil {
		return id, fmt.Errorf("read %s: %w", c.f.Name(), err)
	}

	var times timeRange
	n, err := fmt.Sscanf(zip.Comment, "%d/%d %d %d", &id.inode, &id.born, &times.Earliest, &times.Latest)
	if n < 2 {
		return id, fmt.Errorf("read %s: no file ID in the gzip header: %w", c.f.Name(), err)
	}
	if err == nil { // minictl 0.4.0 wrote only the ID
		c.times = &times
	}
	return id, nil
}

// unpack decompresses the file into an unlinked temporary file, for random access.
func (c *cursor) unpack() error {
	if !c.compressed {
		return nil
	}

	zip, err := gzip.NewReader(io.NewSectionReader(c.f, 0, c.info.Size()))
	if err != nil {
		return fmt.Errorf("read %s: %w", c.f.Name(), err)
	}

	plain, err := os.CreateTemp("", "minictl-log")
	if err != nil {
		return fmt.Errorf("unpack %s: %w", c.f.Name(), err)
	}

	size, err := io.Copy(plain, zip)
	if err := errors.Join(err, os.Remove(plain.Name())); err != nil {
		plain.Close()
		return fmt.Errorf("unpack %s: %w", c.f.Name(), err)
	}

	c.f.Close()
	c.f, c.size, c.compressed = plain, size, false
	return nil
}
