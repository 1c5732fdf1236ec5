package mirror

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/testing/disk"
	"github.com/minictl/minictl/testing/seeds"
)

var walkCount = flag.Int("seeds", 25, "the number of random walks on each file system")

func noOpenFiles() (map[uint64]bool, error) { return nil, nil }

// trackedCopy calls during for each block of the live pass, and between before the capture. The copy must equal the directory.
func trackedCopy(t *testing.T, dir string, open OpenFiles, during, between func()) *Capture {
	t.Helper()
	ctx := t.Context()
	s := NewSender(dir, t.TempDir())
	s.tracks = true
	s.now = func() time.Time { return time.Now().Add(time.Hour) }
	defer s.Close()

	live := pair{Sender: s}.send(t, func(int) { during() })
	c, err := s.NewCapture(ctx)
	must(t, err)
	defer c.Close()

	between()
	var last, restored bytes.Buffer
	must(t, c.Take(ctx, open), c.Send(ctx, &last))

	out := t.TempDir()
	disk.Small(t, out, "size=64m") // spares the syncs
	repo := Repository(out + "/repo")
	version := 0
	for _, pass := range []io.Reader{live, &last} {
		version, err = repo.Add(pass, version)
		must(t, err)
	}
	to, err := os.MkdirTemp(filepath.Dir(dir), "")
	must(t, err, repo.Send(ctx, &restored, version), Receive(&restored, to))
	if want, got := listing(t, dir), listing(t, to); got != want {
		t.Fatal("original:\n" + want + "copy:\n" + got)
	}
	return c
}

// application changes files in all ways, also through links and renames from outside the copied directory.
type application struct {
	*rand.Rand
	home     string
	files    map[*os.File]uint64 // with their inode numbers
	mappings []mapping
	aio      uintptr
}

type mapping struct {
	inode uint64
	page  []byte
}

func (a *application) path() string {
	path := a.home + []string{"/in", "/in", "/in", "/out"}[a.IntN(4)]
	for range a.IntN(3) {
		path += []string{"/a", "/b"}[a.IntN(2)]
	}
	return path + []string{"/a", "/b", "/a.f", "/f", "/g", "/\xff"}[a.IntN(6)]
}

func (a *application) openFiles() (map[uint64]bool, error) {
	inodes := map[uint64]bool{}
	for _, inode := range a.files {
		inodes[inode] = true
	}
	for _, m := range a.mappings {
		inodes[m.inode] = true
	}
	return inodes, nil
}

// hold keeps a file open for direct I/O, or mapped without a descriptor.
func (a *application) hold(path string, mapped bool) error {
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	if !mapped {
		a.files[f] = st.Ino
		return nil
	}

	defer f.Close()
	page, err := unix.Mmap(fd(f), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err == nil {
		a.mappings = append(a.mappings, mapping{st.Ino, page})
	}
	return err
}

// writeSilently writes to the held files in ways that cause no event.
func (a *application) writeSilently(t *testing.T) {
	t.Helper()
	for _, m := range a.mappings {
		m.page[0]++
	}

	page, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	must(t, err)
	defer unix.Munmap(page)
	page[1] = byte(a.Int())
	for f := range a.files {
		const pwrite = 1
		iocb := &[8]uint64{2: pwrite | uint64(fd(f))<<32, 3: uint64(uintptr(unsafe.Pointer(&page[0]))), 4: 4096}
		if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, a.aio, 1, uintptr(unsafe.Pointer(&iocb))); errno != 0 {
			t.Fatal(errno)
		}
		var event [4]uint64
		for errno := unix.EINTR; errno == unix.EINTR; {
			_, _, errno = unix.Syscall6(unix.SYS_IO_GETEVENTS, a.aio, 1, 1, uintptr(unsafe.Pointer(&event)), 0, 0)
		}
		runtime.KeepAlive(iocb)
		if event[2] != 4096 {
			t.Fatalf("AIO has written %d bytes", int64(event[2]))
		}
	}
}

func (a *application) release() (err error) {
	for f := range a.files {
		err = errors.Join(err, f.Close())
	}
	for _, m := range a.mappings {
		err = errors.Join(err, unix.Munmap(m.page))
	}
	clear(a.files)
	a.mappings = nil
	return err
}

// change tries a random change, which may well be impossible.
func (a *application) change(t *testing.T) {
	t.Helper()
	p, q, n := a.path(), a.path(), 1+a.IntN(40)
	changes := []func() error{
		func() error { return write(p, int64(n)*2000, 100) },
		func() error { return os.Truncate(p, int64(n)*1000) },
		func() error { return os.MkdirAll(p, 0o750) },
		func() error { return os.RemoveAll(p) },
		func() error { return os.Link(p, q) },
		func() error { return errors.Join(os.Link(p, q+"2"), write(q+"2", 0, 10), os.Remove(q+"2")) },
		func() error { return unix.Rename(p, q) },
		func() error { return unix.Renameat2(unix.AT_FDCWD, p, unix.AT_FDCWD, q, unix.RENAME_EXCHANGE) },
		func() error { return os.Symlink(fmt.Sprint("nowhere", n), p) },
		func() error { return unix.Mkfifo(p, 0o640) },
		func() error { return unix.Chmod(p, 0o700|uint32(n)) },
		func() error { return os.Lchown(p, n, n+1) },
		func() error { return os.Chtimes(p, time.Time{}, time.Unix(int64(n), 0)) },
		func() error { return unix.Lsetxattr(p, "user.note", []byte{byte(n)}, 0) },
		func() error { return unix.Lremovexattr(p, "user.note") },
		func() error { return a.hold(p, n%2 == 0) },
		func() error { a.writeSilently(t); return nil },
		func() error { a.writeSilently(t); return a.release() },
	}
	_ = changes[a.IntN(len(changes))]()
}

func (a *application) populate(t *testing.T) {
	t.Helper()
	for _, dir := range []string{"in", "in/a", "in/a/a", "in/a/b", "in/b", "in/b/a", "out", "out/a"} {
		dir = filepath.Join(a.home, dir)
		must(t, os.MkdirAll(dir, 0o755), write(dir+"/a.f", 0, 10), write(dir+"/f", 0, 10))
		for i := range a.IntN(2 * nearRows) {
			must(t, os.Symlink("unchanged", fmt.Sprint(dir, "/c", i)))
		}
	}
	for i := range 8 {
		_ = os.Link(a.path(), a.path())
		_ = a.hold(a.path(), i%2 == 0)
	}
	a.writeSilently(t)
}

func TestTrackedCaptureIsExact(t *testing.T) {
	var aio uintptr
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&aio)), 0); errno != 0 {
		t.Fatal(errno)
	}

	walkSeeds := seeds.Range(t, *walkCount)
	for name, root := range map[string]string{"ext4": disk.Ext4(t, "1G"), "XFS": disk.WithReflinks(t)} {
		for _, seed := range walkSeeds {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				a := &application{Rand: rand.New(rand.NewPCG(seed, 0)), home: root + "/home", files: map[*os.File]uint64{}, aio: aio}
				defer func() { must(t, a.release(), os.RemoveAll(a.home)) }()
				a.populate(t)

				during := func() {
					if a.IntN(3) == 0 {
						awaitNextTimestamp(t)
						a.change(t)
					}
				}
				c := trackedCopy(t, a.home+"/in", a.openFiles, during, func() {
					for range a.IntN(20) {
						a.change(t)
					}
				})
				if c.visited.isWhole() {
					t.Errorf("all files were visited: %v", c.Untracked)
				}
			})
		}
	}
}

func TestCaptureSkipsUnchangedFiles(t *testing.T) {
	dir := disk.Ext4(t, "64M") + "/in"
	must(t, os.Mkdir(dir, 0o755))
	for i := range 100 {
		must(t, write(fmt.Sprint(dir, "/", i), 0, 1))
	}

	c := trackedCopy(t, dir, noOpenFiles, func() {}, func() { must(t, write(dir+"/50", 0, 2), write(dir+"/new", 0, 1), os.Remove(dir+"/7")) })
	if c.visited.isWhole() || len(c.visited.children) != 3 {
		t.Errorf("for three changes it has visited %+v: %v", c.visited, c.Untracked)
	}
}

func TestCaptureVisitsAllFilesInDoubt(t *testing.T) {
	root := disk.Ext4(t, "64M")
	nothing := func(string) {}
	mount := func(dir string) { disk.Small(t, dir+"/sub", "size=1m") }
	for name, c := range map[string]struct {
		before, between func(dir string)
		openErr         error
	}{
		"other file system": {before: func(dir string) { disk.Small(t, dir, "size=1m") }, between: nothing},
		"mount":             {before: mount, between: nothing},
		"new mount":         {before: nothing, between: mount},
		"former mount":      {before: mount, between: func(dir string) { must(t, unix.Unmount(dir+"/sub", 0)) }},
		"replaced":          {before: nothing, between: func(dir string) { must(t, os.Rename(dir, dir+".old")) }},
		"hidden files":      {before: nothing, between: nothing, openErr: errors.New("io_uring")},
	} {
		dir := filepath.Join(root, name)
		must(t, os.MkdirAll(dir+"/sub", 0o755))
		c.before(dir)
		capture := trackedCopy(t, dir, func() (map[uint64]bool, error) { return nil, c.openErr }, func() {}, func() {
			c.between(dir)
			must(t, os.MkdirAll(dir+"/sub", 0o755), write(dir+"/sub/file", 0, 10))
		})
		if capture.Untracked == nil {
			t.Errorf("%s: the events were trusted", name)
		}
	}
}
