package mirror

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"reflect"
	"runtime"
	"testing"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/testing/need"
)

// countReads returns how many calls to read fn makes on its own goroutine, and how many bytes they return.
func countReads(t *testing.T, fn func()) (calls, size int) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	counters := func() (calls, size int) {
		text, err := os.ReadFile("/proc/thread-self/io")
		if err != nil {
			need.Missing(t, err.Error())
		}
		_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d", &size, new(int), &calls)
		must(t, err)
		return calls, size
	}
	callsBefore, sizeBefore := counters()
	fn()
	calls, size = counters()
	return calls - callsBefore, size - sizeBefore
}

func TestManyFilesTakeFewReads(t *testing.T) {
	const files = 300
	ctx, h := t.Context(), newHistory(t, t.TempDir())
	for i := range files {
		must(t, write(fmt.Sprint(h.dir, "/", i), 0, 100))
	}
	first := h.snap()
	must(t, write(h.dir+"/7", 0, 200))
	second := h.snap()
	list, err := os.Stat(h.path(second, treeExt))
	must(t, err)

	if _, size := countReads(t, func() { must(t, h.Sweep(ctx, []int{first, second})) }); int64(size) > list.Size()/4 {
		t.Errorf("a sweep has read %d bytes, and a list has %d", size, list.Size())
	}
	calls, _ := countReads(t, func() {
		_, err := h.Verify(ctx, second)
		must(t, err)
	})
	if calls > files/5 {
		t.Errorf("to verify %d files takes %d reads", files, calls)
	}
}

func TestUnchangedFileIsNotOpened(t *testing.T) {
	t.Setenv("TMPDIR", need.DiskTempDir()) // the times of files on a tmpfs are not trusted
	p := newPair(t)
	must(t, write(p.from+"/file", 0, 10))
	p.sync(t, t)
	dir, err := os.Open(p.from)
	must(t, err)
	defer dir.Close()

	previous := p.last.find("./file")
	if previous.Stamp == (stamp{}) {
		need.Missing(t, "a temporary directory on ext4, XFS or Btrfs")
	}
	if f, _, err := p.newPass(io.Discard, nil).inspect(dir, "file", previous, new(unix.Stat_t)); f != nil || err != nil {
		t.Errorf("got the file %v: %v", f, err)
	}
}

func TestDamageAnywhereInAListIsFound(t *testing.T) {
	h := newHistory(t, t.TempDir())
	must(t, write(h.dir+"/table", 0, 10))
	n := h.snap()
	whole, err := os.ReadFile(h.path(n, treeExt))
	must(t, err)
	list, err := os.OpenFile(h.path(n, treeExt), os.O_WRONLY, 0)
	must(t, err)
	defer list.Close()

	for i, b := range whole {
		_, err := list.WriteAt([]byte{b ^ 0x80}, int64(i))
		if must(t, err); !errdefs.IsDataLoss(h.Check(n)) {
			t.Errorf("damage at byte %d is not found", i)
		}
		_, err = list.WriteAt([]byte{b}, int64(i))
		must(t, err)
	}
	for size := len(whole) - 1; size >= 0; size-- {
		if must(t, list.Truncate(int64(size))); !errdefs.IsDataLoss(h.Check(n)) {
			t.Errorf("%d of %d bytes pass for the list", size, len(whole))
		}
	}
}

// FuzzRow checks that whatever is decoded as a row survives being encoded again.
func FuzzRow(f *testing.F) {
	large := map[string]string{"user.a": string(make([]byte, 5000)), "user.b": ""}
	for _, r := range []row{
		{Offset: 1, Hash: 1 << 63, Len: 2, CRC: 3, Pack: 4, At: 5},
		{Path: "./a", Kind: unix.S_IFREG, Stamp: stamp{Mtime: unix.Timespec{Sec: -1}}},
		{Path: "./a", Entry: &entry{Name: "a", Xattrs: large}},
	} {
		var b bytes.Buffer
		must(f, newEncoder(&b).row(&r))
		f.Add(b.Bytes())
	}

	f.Fuzz(func(t *testing.T, record []byte) {
		r, err := newDecoder(bufio.NewReader(bytes.NewReader(record))).row()
		if err != nil || r.isBlock() && (r.Kind != 0 || r.Mode != 0 || r.Stamp != stamp{}) { // an index's row without a path
			return
		}

		var b bytes.Buffer
		must(t, newEncoder(&b).row(r))
		if again, err := newDecoder(bufio.NewReader(&b)).row(); err != nil || !reflect.DeepEqual(again, r) {
			t.Errorf("%+v has become %+v: %v", r, again, err)
		}
	})
}
