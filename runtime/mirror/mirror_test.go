package mirror

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"
)

type fataler interface{ Fatal(...any) }

func must(t fataler, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// listing describes all that a copy must preserve.
func listing(t fataler, dir string) string {
	var out strings.Builder
	first := map[uint64]string{}
	must(t, filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		var st unix.Stat_t
		must(t, err, unix.Lstat(p, &st))
		if first[st.Ino] == "" {
			first[st.Ino] = p[len(dir):]
		}

		var content []byte
		if d.Type().IsRegular() {
			content, err = os.ReadFile(p)
		}
		target, _ := os.Readlink(p)
		attr := make([]byte, 16)
		n, _ := unix.Lgetxattr(p, "user.note", attr)

		fmt.Fprintf(&out, "%q = %q %o %d:%d %v %q %q %.6x\n",
			p[len(dir):], first[st.Ino], st.Mode, st.Uid, st.Gid, st.Mtim, target, attr[:max(n, 0)], sha256.Sum256(content))
		return err
	}))
	return out.String()
}

type pair struct {
	*Sender
	from, to string
}

// newPair returns a mirror that trusts the newest timestamps. Its passes make up for that.
func newPair(t testing.TB) pair {
	t.Helper()
	p := pair{from: t.TempDir(), to: t.TempDir()}
	p.Sender = NewSender(p.from, t.TempDir())
	p.now = func() time.Time { return time.Now().Add(time.Hour) }
	t.Cleanup(p.Close)
	return p
}

// send returns a pass once the kernel's clock for files has moved past it.
func (p pair) send(t testing.TB, during func(int)) *bytes.Buffer {
	t.Helper()
	var stream bytes.Buffer
	must(t, p.Send(t.Context(), &stream, during))
	awaitNextTimestamp(t)
	return &stream
}

func awaitNextTimestamp(t fataler) {
	for end, now := time.Now(), (unix.Timespec{}); now.Nano() <= end.UnixNano(); {
		must(t, unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now))
	}
}

// sync makes a pass, checks the copy, and returns the bytes on the wire.
func (p pair) sync(t testing.TB, f fataler) int {
	t.Helper()
	stream := p.send(t, func(int) {})
	size := stream.Len()
	must(f, Receive(stream, p.to))

	if want, got := listing(f, p.from), listing(f, p.to); got != want {
		f.Fatal("original:\n" + want + "copy:\n" + got)
	}
	return size
}

func write(path string, offset int64, size int) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0o644)
	if err != nil {
		return err
	}
	b := make([]byte, size)
	_, _ = rand.Read(b)
	_, err = f.WriteAt(b, offset)
	return errors.Join(err, f.Close())
}

// change tries a random change, which may well be impossible.
func change(t *rapid.T, dir string) {
	names := rapid.SampledFrom([]string{"a", "a/b", "a.b", "a/b/c", "b", "\xff"})
	p, q := filepath.Join(dir, names.Draw(t, "p")), filepath.Join(dir, names.Draw(t, "q"))
	n := rapid.IntRange(0, 40).Draw(t, "n")

	changes := []func() error{
		func() error { return write(p, int64(n)*5000, 70_000) },
		func() error { return os.MkdirAll(p, 0o750) },
		func() error { return os.Link(p, q) },
		func() error { return os.Rename(p, q) },
		func() error { return errors.Join(os.Truncate(p, int64(n)*1000), os.Truncate(p, int64(n)*9000)) },
		func() error { return os.Rename(p, dir+rand.Text()) },
		func() error { return os.Symlink(fmt.Sprint("nowhere", n), p) },
		func() error { return unix.Mkfifo(p, 0o640) },
		func() error { return unix.Chmod(p, 0o4700|uint32(n)) },
		func() error { return os.Lchown(p, n, n+1) },
		func() error { return unix.Lsetxattr(p, "user.note", []byte{byte(n)}, 0) },
		func() error { return unix.Lremovexattr(p, "user.note") },
	}
	_ = changes[rapid.IntRange(0, len(changes)-1).Draw(t, "change")]()
}

func TestAnyTreeFollowsAnyOther(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		p := newPair(t)
		for range 4 {
			for range 8 {
				change(rt, p.from)
			}
			p.sync(t, rt)
		}
	})
}

func TestChangesDuringAPass(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		p := newPair(t)
		p.now = time.Now
		must(rt, write(p.from+"/a.b", 0, 8*blockSize))

		for range 2 {
			must(rt, Receive(p.send(t, func(int) { change(rt, p.from) }), p.to))
		}
		p.sync(t, rt)
	})
}

func TestOnlyChangesAreSent(t *testing.T) {
	p := newPair(t)
	must(t, os.Mkdir(p.from+"/a", 0o755), write(p.from+"/a/gone", 0, 1), write(p.from+"/a.big", 16<<20, 4<<20))
	p.sync(t, t)

	var st unix.Stat_t
	if must(t, unix.Stat(p.to+"/a.big", &st)); st.Blocks*512 > 5<<20 {
		t.Errorf("4 MiB behind a hole take %d bytes", st.Blocks*512)
	}

	must(t, os.Remove(p.from+"/a/gone"))
	if n := p.sync(t, t); n > 4096 {
		t.Errorf("a removal took %d bytes", n)
	}

	must(t, write(p.from+"/a.big", 18<<20, 8192), unix.UtimesNano(p.from+"/a.big", []unix.Timespec{st.Atim, st.Mtim}))
	if n := p.sync(t, t); n > blockSize+4096 {
		t.Errorf("one page took %d bytes", n)
	}
}

func TestWritesThroughAMapping(t *testing.T) {
	p := newPair(t)
	must(t, write(p.from+"/db", 0, 4096))
	f, err := os.OpenFile(p.from+"/db", os.O_RDWR, 0)
	must(t, err)
	page, err := unix.Mmap(fd(f), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err, f.Close())
	defer unix.Munmap(page)

	for range 3 {
		page[0]++
		p.sync(t, t)
	}
}

func TestDamageIsFound(t *testing.T) {
	for name, damage := range map[string]func(p pair) error{
		"unchanged file":  func(p pair) error { return os.Truncate(p.to+"/db", 1) },
		"unchanged block": func(p pair) error { return errors.Join(write(p.to+"/db", 0, 16), write(p.from+"/db", blockSize, 16)) },
		"recent file": func(p pair) error { // its timestamps prove nothing, so it is read again
			p.now = func() time.Time { return time.Time{} }
			must(t, write(p.from+"/db", 0, 16))
			p.sync(t, t)
			return write(p.to+"/db", 0, 16)
		},
	} {
		p := newPair(t)
		must(t, write(p.from+"/db", 0, 2*blockSize))
		p.sync(t, t)

		must(t, damage(p))
		if err := Receive(p.send(t, func(int) {}), p.to); !errors.Is(err, errDiffers) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCutStream(t *testing.T) {
	p := newPair(t)
	must(t, write(p.from+"/db", 0, 10))
	whole := p.send(t, func(int) {}).Bytes()

	for n := range whole {
		if Receive(bytes.NewReader(whole[:n]), p.to) == nil {
			t.Fatalf("%d of %d bytes pass for all", n, len(whole))
		}
	}
}

// FuzzReceive checks that no stream changes what is beside the directory.
func FuzzReceive(f *testing.F) {
	own := func(e entry) entry {
		e.UID, e.GID = uint32(os.Getuid()), uint32(os.Getgid())
		return e
	}
	out := entry{Name: "l", Mode: unix.S_IFLNK, Target: "../beside"}

	for _, entries := range [][]entry{
		{{Name: "../beside/new", Mode: unix.S_IFIFO}},
		{{Name: "..", Mode: unix.S_IFDIR | 0o700, Action: patch}, {}},
		{out, {Name: "l", Mode: unix.S_IFDIR | 0o700, Action: patch}, {}},
		{out, {Name: "m", Action: link, Target: "l/file"}, {Name: "m", Mode: unix.S_IFREG, Action: patch}},
		{{Name: "m", Action: link, Target: "../beside/file"}, {Name: "m", Mode: unix.S_IFREG, Action: patch}},
	} {
		var b bytes.Buffer
		enc := newEncoder(&b)
		for _, e := range append([]entry{{Name: ".", Mode: unix.S_IFDIR | 0o700}}, entries...) {
			must(f, enc.entry(new(own(e))))
		}
		f.Add(b.Bytes())
	}

	f.Fuzz(func(t *testing.T, stream []byte) {
		dir := t.TempDir()
		must(t, os.Mkdir(dir+"/root", 0o700), os.Mkdir(dir+"/beside", 0o700), write(dir+"/beside/file", 0, 10))
		before := listing(t, dir+"/beside")

		_ = Receive(bytes.NewReader(stream), dir+"/root")
		if after := listing(t, dir+"/beside"); after != before {
			t.Errorf("before:\n%safter:\n%s", before, after)
		}
	})
}
