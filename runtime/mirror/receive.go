package mirror

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

var (
	errMalformed = errdefs.ErrInvalidArgument.WithMessage("the stream is malformed")
	errDiffers   = errdefs.ErrDataLoss.WithMessage("verification failed: the copy differs from the original")
)

// Receive applies one pass to dir, which nothing else may write to. Whatever the stream says, it touches nothing
// outside. A pass is the stream that a Sender writes: an entry for each file, depth first and sorted by name. The entry
// says whether to create the file, to make it a hard link, or to keep or patch the file from the pass before.
func Receive(from io.Reader, dir string) error {
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	in := bufio.NewReaderSize(from, blockSize)
	r := receiver{root: root, in: in, dec: newDecoder(in)}
	defer r.dirty.close()

	var top entry
	if err := r.dec.entry(&top); err != nil {
		return err
	}
	if top.Name != "." || top.kind() != unix.S_IFDIR {
		return errMalformed
	}
	if err := r.directory(root, &top, "."); err != nil {
		return err
	}

	if _, err := io.Copy(io.Discard, in); err != nil { // the sender may yet report a failure
		return err
	}
	return r.dirty.sync(root)
}

type receiver struct {
	root  *os.File
	in    *bufio.Reader
	dec   *decoder
	dirty dirty // the changed files, which are synced at the end
	buf   [blockSize]byte
}

// directory receives the entries of a directory, and removes those that the sender does not list.
func (r *receiver) directory(parent *os.File, self *entry, path string) error {
	dir, err := openAt(parent, self.Name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer dir.Close()

	old, err := sortedNames(dir)
	if err != nil {
		return err
	}

	changed := self.Action != keep
	for {
		var e entry
		if err := r.dec.entry(&e); err != nil {
			return err
		}

		// Both lists are sorted. Remove the local names up to e.Name, or all remaining names at the directory's end.
		// Only a file that e keeps or patches stays.
		for ; len(old) > 0 && (e.Name == "" || old[0] <= e.Name); old = old[1:] {
			if old[0] == e.Name && (e.Action == keep || e.Action == patch) {
				continue
			}
			if err := os.RemoveAll(procPath(dir) + "/" + old[0]); err != nil {
				return err
			}
			changed = true
		}

		if e.Name == "" {
			break
		}
		if err := r.entry(dir, &e, path+"/"+e.Name); err != nil {
			return withPath(path+"/"+e.Name, err)
		}
		changed = changed || e.Action == create || e.Action == link
	}

	if !changed {
		return nil
	}
	return errors.Join(setAttributes(parent, dir, self), r.dirty.add(dir))
}

func (r *receiver) entry(dir *os.File, e *entry, path string) error {
	if !e.hasValidName() {
		return errMalformed
	}

	var err error
	switch e.Action {
	case link:
		return r.link(dir, e)
	case create:
		if e.kind() == unix.S_IFREG {
			return r.file(dir, e)
		}
		err = makeEmpty(dir, e)
	case keep, patch:
		err = verify(dir, e)
	default:
		err = errMalformed
	}

	switch {
	case err != nil:
		return err
	case e.kind() == unix.S_IFDIR:
		return r.directory(dir, e, path)
	case e.Action == keep:
		return nil
	case e.kind() == unix.S_IFREG:
		return r.file(dir, e)
	}

	// A symlink, device, FIFO or socket has no contents, and needs only its attributes.
	f, err := openAt(dir, e.Name, unix.O_PATH)
	if err != nil {
		return err
	}
	defer f.Close()
	return setAttributes(dir, f, e)
}

func makeEmpty(dir *os.File, e *entry) error {
	switch e.kind() {
	case unix.S_IFDIR:
		return unix.Mkdirat(fd(dir), e.Name, 0o700)
	case unix.S_IFLNK:
		return unix.Symlinkat(e.Target, fd(dir), e.Name)
	}
	return unix.Mknodat(fd(dir), e.Name, e.kind()|0o600, int(e.Device))
}

// verify compares the file from an earlier pass with e. The type check also ensures that no device is opened as a file.
func verify(dir *os.File, e *entry) error {
	var st unix.Stat_t
	if err := unix.Fstatat(fd(dir), e.Name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}

	same := st.Mode == e.Mode && st.Uid == e.UID && st.Gid == e.GID && (e.kind() != unix.S_IFREG || st.Size == e.Size)
	if st.Mode&unix.S_IFMT != e.kind() || e.Action == keep && !same {
		return errDiffers
	}
	return nil
}

func (r *receiver) link(dir *os.File, e *entry) error {
	from, err := archive.Openat2(fd(r.root), path.Dir(e.Target), unix.OpenHow{
		Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS,
	})
	if err != nil {
		return err
	}
	defer unix.Close(from)
	return unix.Linkat(from, path.Base(e.Target), fd(dir), e.Name, 0)
}

// file receives the blocks of a regular file, up to the empty block that ends them. Ranges without a block become
// holes.
func (r *receiver) file(dir *os.File, e *entry) error {
	flags := unix.O_RDWR
	if e.Action == create {
		flags |= unix.O_CREAT | unix.O_EXCL
	}
	f, err := openAt(dir, e.Name, flags)
	if err != nil {
		return err
	}
	defer f.Close()

	// A new file has holes wherever it gets no data.
	makeHole := func(_, _ int64) error { return nil }
	if e.Action == patch {
		makeHole = func(start, end int64) error { return punch(f, start, end) }
		if err := f.Truncate(e.Size); err != nil {
			return err
		}
	}

	var end int64
	for {
		b, err := r.dec.block()
		if err != nil {
			return err
		}
		if b.Len == 0 {
			break
		}
		if !b.fits(end, e.Size) {
			return errMalformed
		}

		if err := errors.Join(makeHole(end, b.Offset), r.block(f, b)); err != nil {
			return err
		}
		end = b.Offset + int64(b.Len)
	}

	if end < e.Size {
		if err := errors.Join(f.Truncate(e.Size), makeHole(end, e.Size)); err != nil {
			return err
		}
	}
	return errors.Join(setAttributes(dir, f, e), r.dirty.add(f))
}

// block writes a block's data if it was sent. It always reads the range back, and verifies the sender's checksum.
func (r *receiver) block(f *os.File, b block) error {
	data := r.buf[:b.Len]
	if b.Sent {
		if _, err := io.ReadFull(r.in, data); err != nil {
			return err
		}
		if _, err := f.WriteAt(data, b.Offset); err != nil {
			return err
		}
		r.dirty.wrote(f, b.Len)
	}

	if _, err := f.ReadAt(data, b.Offset); err != nil {
		return err
	}
	if checksum(data) != b.CRC {
		return fmt.Errorf("at byte %d: %w", b.Offset, errDiffers)
	}
	return nil
}

// punch makes a range a hole, unless it is one.
func punch(f *os.File, start, end int64) error {
	if data, err := archive.NextData(f, archive.Extent{Start: start, End: end}); err != nil || data.Len() == 0 {
		return err
	}
	return unix.Fallocate(fd(f), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, start, end-start)
}

// setAttributes sets the owner first, because that clears set-user-ID bits and capabilities. f is the file of e in dir.
func setAttributes(dir, f *os.File, e *entry) error {
	// A kept directory needs only its time back, which has changed because entries were created or removed in it.
	if e.Action != keep {
		err := errors.Join(unix.Fchownat(fd(f), "", int(e.UID), int(e.GID), unix.AT_EMPTY_PATH), archive.SetXattrs(fd(f), e.Xattrs))
		switch {
		case err != nil, e.kind() == unix.S_IFLNK:
		case e.kind() == unix.S_IFREG:
			err = unix.Fchmod(fd(f), e.Mode&0o7777)
		default: // fchmod rejects O_PATH
			err = unix.Chmod(procPath(f), e.Mode&0o7777)
		}
		if err != nil {
			return err
		}
	}
	return unix.UtimesNanoAt(fd(dir), e.Name, []unix.Timespec{{Nsec: unix.UTIME_OMIT}, e.Mtime}, unix.AT_SYMLINK_NOFOLLOW)
}
