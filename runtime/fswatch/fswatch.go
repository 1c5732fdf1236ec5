// Package fswatch collects which files of a file system change, with fanotify(7). It needs Linux 5.9 and CAP_SYS_ADMIN.
//
// The kernel does not report writes through mmap(2), AIO or some ioctls. All of these need a file that is open for writing, so such a
// file counts as changed when it is closed. The caller must find the files that are still open.
package fswatch

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	entryEvents = unix.FAN_CREATE | unix.FAN_DELETE | unix.FAN_MOVE
	fileEvents  = unix.FAN_MODIFY | unix.FAN_ATTRIB | unix.FAN_CLOSE_WRITE

	// readInterval lets the kernel merge the events of a busy file, instead of waking the reader for each write.
	readInterval = 20 * time.Millisecond
	// maxChanges bounds the memory of a Watcher.
	maxChanges = 200_000
)

// ErrOverflow means that changes were lost.
var ErrOverflow = errors.New("too many files have changed on the file system")

// Watcher collects the changes of one file system, through whichever mount or link they are made.
type Watcher struct {
	fd     int
	stop   chan struct{}
	once   sync.Once
	reader sync.WaitGroup

	// Only the reader goroutine may use these fields until it has exited.
	changes Changes
	err     error
}

// Start watches the file system of dir until Stop is called.
func Start(dir *os.File) (*Watcher, error) {
	w, err := open(dir)
	if err != nil {
		return nil, err
	}
	w.reader.Go(w.run)
	return w, nil
}

func open(dir *os.File) (*Watcher, error) {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(dir.Fd()), &fs); err != nil {
		return nil, os.NewSyscallError("statfs", err)
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
	default:
		// Others, such as NFS, FUSE and overlays, can change without an event.
		return nil, errors.New("the file system is not ext4, XFS or Btrfs")
	}

	fd, err := unix.FanotifyInit(unix.FAN_CLOEXEC|unix.FAN_NONBLOCK|unix.FAN_REPORT_FID|unix.FAN_REPORT_DFID_NAME, unix.O_RDONLY)
	if err != nil {
		return nil, os.NewSyscallError("fanotify_init", err)
	}
	err = unix.FanotifyMark(fd, unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, entryEvents|fileEvents|unix.FAN_ONDIR, int(dir.Fd()), ".")
	if err != nil {
		return nil, errors.Join(os.NewSyscallError("fanotify_mark", err), unix.Close(fd))
	}
	return &Watcher{fd: fd, stop: make(chan struct{}), changes: newChanges()}, nil
}

// Stop returns the changes of all system calls that have returned since Start. It can be repeated.
func (w *Watcher) Stop() (Changes, error) {
	w.once.Do(func() { close(w.stop) })
	w.reader.Wait()
	return w.changes, w.err
}

func (w *Watcher) run() {
	defer unix.Close(w.fd)
	ticker := time.NewTicker(readInterval)
	defer ticker.Stop()

	buf := make([]byte, 64<<10)
	for w.err == nil {
		select {
		case <-ticker.C:
			w.err = w.readQueue(buf)
		case <-w.stop:
			w.err = w.readQueue(buf)
			return
		}
	}
}

// readQueue reads events until a short read shows that the queue was drained. On a busy host, EAGAIN may never come.
func (w *Watcher) readQueue(buf []byte) error {
	for {
		n, err := unix.Read(w.fd, buf)
		if errors.Is(err, unix.EAGAIN) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read fanotify events: %w", err)
		}
		if err := w.changes.addEvents(buf[:n]); err != nil {
			return err
		}
		if len(w.changes.Files)+len(w.changes.Entries) > maxChanges {
			return ErrOverflow
		}
		// The kernel returns only whole events, so even a long queue may not fill buf exactly. An event is far smaller
		// than half of buf.
		if n < len(buf)/2 {
			return nil
		}
	}
}
