package mirror

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/testing/disk"
	"github.com/minictl/minictl/testing/seeds"
)

// history is a directory and the repository that its copies go to.
type history struct {
	t *testing.T
	Repository
	dir  string
	last int
	sent int // bytes on the wire for the last copy
}

// newHistory puts the directory below home.
func newHistory(t *testing.T, home string) *history {
	t.Helper()
	dir, err := os.MkdirTemp(home, "")
	must(t, err)
	return &history{t: t, Repository: Repository(t.TempDir() + "/repo"), dir: dir}
}

// copy makes a live pass and a captured one, each with a new Sender as the daemon does. It calls between before each step of
// the capture, and after when that is taken.
func (h *history) copy(f fataler, between, after func()) int {
	ctx := h.t.Context()
	s := NewSender(h.dir, filepath.Dir(h.dir))
	s.now = func() time.Time { return time.Now().Add(time.Hour) }
	defer s.Close()

	var index, last bytes.Buffer
	damaged, err := h.Verify(ctx, h.last)
	must(f, err, h.Index(ctx, &index, h.last, damaged), s.Resume(&index))

	live := pair{Sender: s}.send(h.t, func(int) {})
	between()
	c, err := s.NewCapture(ctx)
	must(f, err)
	defer c.Close()

	between()
	must(f, c.Take(ctx, noOpenFiles))
	awaitNextTimestamp(h.t)
	after()
	must(f, c.Send(ctx, &last))

	h.sent = live.Len() + last.Len()
	for _, pass := range []io.Reader{live, &last} {
		h.last, err = h.Add(pass, h.last)
		must(f, err)
	}
	return h.last
}

func (h *history) snap() int { return h.copy(h.t, func() {}, func() {}) }

// restored returns the listing of a version, which must be the same by a pass and by an archive.
func (h *history) restored(f fataler, n int) string {
	ctx := h.t.Context()
	byPass, byArchive := h.t.TempDir(), h.t.TempDir()

	var pass, content bytes.Buffer
	must(f, h.Send(ctx, &pass, n), Receive(&pass, byPass), h.Archive(ctx, &content, n, nil))
	root, err := archive.Open(byArchive)
	must(f, err)
	must(f, root.Unpack(ctx, &content, "/", archive.UnpackOptions{Exact: true}), root.Close())

	want := listing(f, byPass)
	if got := listing(f, byArchive); got != want {
		f.Fatal("by a pass:\n" + want + "by an archive:\n" + got)
	}
	return want
}

// allocated returns the disk space of the repository's blocks.
func (h *history) allocated() (size int64) {
	packs, err := filepath.Glob(string(h.Repository) + "/*" + packExt)
	for _, p := range packs {
		var st unix.Stat_t
		must(h.t, err, unix.Stat(p, &st))
		size += st.Blocks * 512
	}
	return size
}

func onBothKindsOfDisk(t *testing.T, test func(t *testing.T, home string)) {
	t.Helper()
	t.Run("plain", func(t *testing.T) { test(t, t.TempDir()) })
	t.Run("reflinks", func(t *testing.T) { test(t, disk.WithReflinks(t)) })
}

// Each copy is of the instant of its capture, and stays so whichever others are dropped.
func TestVersionsKeepTheirInstant(t *testing.T) {
	onBothKindsOfDisk(t, func(t *testing.T, home string) {
		walk := rapid.Custom(func(rt *rapid.T) bool {
			h, want := newHistory(t, home), map[int]string{}
			changes := func() {
				for range 4 {
					change(rt, h.dir)
				}
			}

			for range 3 {
				changes()
				var captured string
				n := h.copy(rt, changes, func() { captured = listing(rt, h.dir); changes() })
				want[n] = captured

				keep := []int{n}
				for old := range n {
					if _, ok := want[old]; ok && rapid.Bool().Draw(rt, "keep") {
						keep = append(keep, old)
					} else {
						delete(want, old)
					}
				}
				must(rt, h.Sweep(t.Context(), keep))
			}

			for n, captured := range want {
				if got := h.restored(rt, n); got != captured {
					rt.Fatal("captured:\n" + captured + "restored:\n" + got)
				}
			}
			return true
		})

		for _, seed := range seeds.Range(t, 25) {
			walk.Example(int(seed))
		}
	})
}

// A large file is captured as it is then, whatever it was when the capture was prepared.
func TestCaptureReplacesItsDraft(t *testing.T) {
	const size = draftStep + minClone + 100
	resize := func(sizes ...int64) func(string) error {
		return func(path string) (err error) {
			for _, n := range sizes {
				err = errors.Join(err, os.Truncate(path, n))
			}
			return err
		}
	}

	onBothKindsOfDisk(t, func(t *testing.T, home string) {
		for name, change := range map[string]func(path string) error{
			"written":           func(path string) error { return errors.Join(write(path, 5000, 10), write(path, size-10, 10)) },
			"longer":            func(path string) error { return write(path, size, 3*blockSize) },
			"beyond its room":   func(path string) error { return write(path, 2*size, minClone) },
			"emptied":           resize(0, size),
			"ending in a hole":  resize(minClone, 2*minClone+10_000),
			"small, with holes": resize(10, minClone/2),
		} {
			h, steps := newHistory(t, home), 0
			var captured string
			n := h.copy(t, func() {
				if steps++; steps == 1 {
					must(t, write(h.dir+"/a", 0, size), write(h.dir+"/b", 0, size))
				} else {
					must(t, change(h.dir+"/a"))
				}
			}, func() {
				captured = listing(t, h.dir)
				must(t, write(h.dir+"/a", 0, size))
			})

			if got := h.restored(t, n); got != captured {
				t.Errorf("%s: captured:\n%srestored:\n%s", name, captured, got)
			}
		}
	})
}

func TestVersionsShareUnchangedBlocks(t *testing.T) {
	onBothKindsOfDisk(t, func(t *testing.T, home string) {
		const size, slack = 64 * blockSize, blockSize / 2
		h := newHistory(t, home)
		must(t, write(h.dir+"/table", 0, size+100), write(h.dir+"/sparse", 1<<30, 10))
		first := h.snap()

		touch := func(block int64) func() { return func() { must(t, write(h.dir+"/table", block*blockSize+5, 10)) } }
		touch(3)()
		var want []byte
		second := h.copy(t, touch(9), func() { want, _ = os.ReadFile(h.dir + "/table"); touch(9)() })

		summary, err := h.Summary(t.Context(), second)
		added := summary.AddedAfter(first)
		must(t, err, h.Sweep(t.Context(), []int{first, second}))
		if h.sent > 2*blockSize+slack || added != 2*blockSize || h.allocated() > size+2*blockSize+slack {
			t.Errorf("for two changed blocks: sent %d, added %d, on disk %d", h.sent, added, h.allocated())
		}

		if must(t, h.Sweep(t.Context(), []int{second})); h.allocated() > size+slack {
			t.Errorf("%d bytes on disk for one version", h.allocated())
		}

		var pass bytes.Buffer
		to := t.TempDir()
		must(t, h.Send(t.Context(), &pass, second), Receive(&pass, to))
		if got, err := os.ReadFile(to + "/table"); !bytes.Equal(got, want) {
			t.Errorf("the table is not as it was captured: %v", err)
		}
	})
}

func TestCaptureClones(t *testing.T) {
	h := newHistory(t, disk.WithReflinks(t))
	must(t, write(h.dir+"/table", 0, 32<<20))
	c, err := NewSender(h.dir, filepath.Dir(h.dir)).NewCapture(t.Context())
	must(t, err)
	defer c.Close()

	var before, after unix.Statfs_t
	must(t, unix.Statfs(h.dir, &before), c.Take(t.Context(), noOpenFiles), unix.Statfs(h.dir, &after))
	if used := (int64(before.Bfree) - int64(after.Bfree)) * before.Bsize; used > 8<<20 {
		t.Errorf("the capture takes %d bytes", used)
	}
}

func TestDamageIsNotPassedOn(t *testing.T) {
	h := newHistory(t, t.TempDir())
	must(t, write(h.dir+"/table", 0, 3*blockSize), write(h.dir+"/whole", 0, 10))
	first := h.snap()
	must(t, write(h.path(1, packExt), blockSize, 10))

	for _, err := range []error{h.Send(t.Context(), io.Discard, first), h.Archive(t.Context(), io.Discard, first, nil)} {
		if !errdefs.IsDataLoss(err) {
			t.Errorf("a damaged block is read with %v", err)
		}
	}
	if got, want := h.restored(t, h.snap()), listing(t, h.dir); got != want {
		t.Errorf("original:\n%snext copy:\n%s", want, got)
	}

	must(t, write(h.path(h.last, treeExt), 50, 4))
	if err := h.Send(t.Context(), io.Discard, h.last); !errdefs.IsDataLoss(err) {
		t.Errorf("a damaged list is read with %v", err)
	}
}

func TestCutPassAddsNothing(t *testing.T) {
	h := newHistory(t, t.TempDir())
	must(t, os.Mkdir(h.dir+"/d", 0o700), write(h.dir+"/d/table", 0, 100))
	whole := pair{Sender: NewSender(h.dir, t.TempDir())}.send(t, func(int) {}).Bytes()

	for size := 0; size < len(whole); size += 7 {
		if _, err := h.Add(bytes.NewReader(whole[:size]), 0); err == nil {
			t.Fatalf("%d of %d bytes are a version", size, len(whole))
		}
	}
}

// FuzzAdd checks that whatever a repository takes can be read.
func FuzzAdd(f *testing.F) {
	top := entry{Name: ".", Mode: unix.S_IFDIR | 0o700}
	for _, entries := range [][]entry{
		{top, {}},
		{top, {Name: "b", Mode: unix.S_IFIFO}, {Name: "a", Mode: unix.S_IFDIR}, {}, {}},
		{top, {Name: "m", Action: link, Target: "../beside"}, {Name: "k", Action: keep}, {}},
	} {
		var b bytes.Buffer
		enc := newEncoder(&b)
		for _, e := range entries {
			must(f, enc.entry(&e))
		}
		f.Add(b.Bytes())
	}

	f.Fuzz(func(t *testing.T, stream []byte) {
		r := Repository(t.TempDir())
		n, err := r.Add(bytes.NewReader(stream), 0)
		if err != nil {
			return
		}

		_ = r.Archive(t.Context(), io.Discard, n, nil) // a tar cannot hold every name
		if err := r.Send(t.Context(), io.Discard, n); err != nil {
			t.Errorf("it was taken: %v", err)
		}
	})
}
