// Package boltfile hardens bbolt against disks that fail or fill up. A damaged page is an error rather than a panic, a
// file that has lost a write accepts no further writes, and records can still be deleted on a full disk.
package boltfile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"
)

// Unbroken runs fn and converts a panic into the error that damaged returns. bbolt panics on corrupt pages, and faults
// if the file is shorter than its mapping.
func Unbroken(damaged func(cause error) error, fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = damaged(fmt.Errorf("%v", r))
		}
	}()
	return fn()
}

// Check reads the whole file and returns any damage it finds. A file that passes does not make bbolt panic. The file
// must not be open for writing.
func Check(path string) error {
	return Unbroken(func(cause error) error { return cause }, func() error {
		// Check the pages in use first. bbolt reads them in its own goroutine when it loads the freelist, and a panic
		// there cannot be recovered.
		if err := check(path, false, walk); err != nil {
			return err
		}
		return check(path, true, func(*bolt.Tx) error { return nil })
	})
}

func check(path string, free bool, read func(*bolt.Tx) error) (err error) {
	db, err := bolt.Open(path, 0, &bolt.Options{ReadOnly: true, PreLoadFreelist: free, Timeout: time.Second})
	if err != nil {
		return err
	}
	// A damaged page makes read panic. The file must not stay locked then.
	defer func() { err = errors.Join(err, db.Close()) }()
	return db.View(read)
}

func walk(tx *bolt.Tx) error {
	return tx.ForEach(func(_ []byte, b *bolt.Bucket) error { return walkBucket(b) })
}

// walkBucket reads a bucket recursively. Keys out of order reveal a misplaced page.
func walkBucket(b *bolt.Bucket) error {
	var last []byte
	return b.ForEach(func(k, v []byte) error {
		if last != nil && bytes.Compare(last, k) >= 0 {
			return fmt.Errorf("key %q follows key %q", k, last)
		}
		last = k
		if v != nil { // a nil value marks a nested bucket
			return nil
		}
		return walkBucket(b.Bucket(k))
	})
}

// keep is the headroom in bytes that is allocated beyond twice the used size. bbolt is copy-on-write, so even a
// deletion needs space, and existing records can grow.
const keep = 512 << 10

// allocationStep is allocated beyond the need, because each allocation costs a flush.
const allocationStep = 128 << 10

// DB is an open file.
type DB struct {
	*bolt.DB
	lost chan struct{} // closed when err is set

	mu  sync.Mutex
	err error

	placed atomic.Int64 // bytes that Reserve has allocated on disk
}

// New wraps db and takes ownership of it.
func New(db *bolt.DB) *DB { return &DB{DB: db, lost: make(chan struct{})} }

// Update wraps bbolt's Update. An error from fn is returned unchanged. A full disk is ErrResourceExhausted: nothing was
// written and a retry may succeed.
//
// Any other write error is permanent; see Err. After a failed fsync the kernel marks the pages clean, so a second fsync
// succeeds without them, and bbolt may read a new root from memory while the disk has the old one (fsync(2), EIO).
func (d *DB) Update(fn func(*bolt.Tx) error) error {
	if err := d.Err(); err != nil {
		return err
	}

	var refused error
	err := d.DB.Update(func(tx *bolt.Tx) error {
		refused = fn(tx)
		return refused
	})
	switch {
	case err == nil || refused != nil || errors.Is(err, berrors.ErrDatabaseNotOpen) || errors.Is(err, berrors.ErrDatabaseReadOnly):
		return err
	case full(err):
		return fmt.Errorf("%w: %w", err, errdefs.ErrResourceExhausted) // err already names the file
	}
	return d.lose(err)
}

// full reports whether err means that the disk is full and the old state is intact. That holds for a failed write,
// because bbolt writes to free pages first. The same errno from a sync means that pages were lost.
func full(err error) bool {
	var at *fs.PathError
	if strings.HasPrefix(err.Error(), "file resize error") { // bbolt passes this cause on only as text
		return true
	}
	return errors.As(err, &at) && at.Op == "write" && noRoom(err)
}

func noRoom(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) || errors.Is(err, unix.EFBIG)
}

// Reserve allocates disk space for size more bytes plus the headroom. If that fails with ErrResourceExhausted, the
// Update must return the error, which leaves the headroom to changes and deletions. Reserve does nothing on file
// systems without fallocate(2).
func (d *DB) Reserve(tx *bolt.Tx, size int) error {
	want := wanted(tx, size)
	if want <= d.placed.Load() {
		return nil
	}
	want += allocationStep
	err := fallocate(d.Path(), want)
	switch {
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
	case err != nil && noRoom(err):
		return fmt.Errorf("%w: %w", err, errdefs.ErrResourceExhausted)
	case err != nil:
		return err
	}
	d.placed.Store(want)
	return nil
}

// wanted returns the file size needed before size more bytes are written.
func wanted(tx *bolt.Tx, size int) int64 { return 2*tx.Size() + int64(size) + keep }

// Room is Reserve for callers that do not run the Update themselves.
func (d *DB) Room(size int) error {
	enough := false
	err := d.View(func(tx *bolt.Tx) error {
		enough = wanted(tx, size) <= d.placed.Load()
		return nil
	})
	if err != nil || enough {
		return err
	}
	tx, err := d.Begin(true) // keeps writers from resizing the file
	if err != nil {
		return err
	}
	return errors.Join(d.Reserve(tx, size), tx.Rollback())
}

func fallocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Fallocate(int(f.Fd()), 0, 0, size); err != nil {
		return &fs.PathError{Op: "write", Path: path, Err: err}
	}
	return f.Sync() // the file's new size, as bbolt does when it makes it longer
}

// lose stops all further writes after one has been lost, and returns the error of the first such loss.
func (d *DB) lose(cause error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err == nil {
		d.err = fmt.Errorf("write %s: the disk did not keep what was written (%w), so nothing more is written to it; see what the kernel says "+
			"of the disk (dmesg), put it right, and restart minictl's daemon, which reads the file anew: %w", d.Path(), cause, errdefs.ErrDataLoss)
		close(d.lost)
	}
	return d.err
}

// Err returns the error that has stopped all writes, or nil.
func (d *DB) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}

// Lost is closed when Err is no longer nil.
func (d *DB) Lost() <-chan struct{} { return d.lost }
