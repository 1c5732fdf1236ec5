package mirror

import (
	"bytes"
	"os"
	"testing"
)

func TestVersionsPassToAnotherRepository(t *testing.T) {
	old := newHistory(t, t.TempDir())
	table := bytes.Repeat([]byte("row "), 4*blockSize)
	must(t, os.Mkdir(old.dir+"/a", 0o700), os.WriteFile(old.dir+"/a/table", table, 0o600), os.Link(old.dir+"/a/table", old.dir+"/link"))
	must(t, os.WriteFile(old.dir+"/a/gone", []byte("1"), 0o600))
	first := old.snap()

	copy(table[blockSize:], "changed")
	must(t, os.WriteFile(old.dir+"/a/table", table, 0o600), os.Remove(old.dir+"/a/gone"), os.WriteFile(old.dir+"/a/new", []byte("2"), 0o600))
	second := old.snap()

	successor := &history{t: t, Repository: Repository(t.TempDir() + "/repo"), dir: old.dir}
	base := 0
	for _, version := range []int{first, second} {
		var pass bytes.Buffer
		must(t, old.SendChanges(t.Context(), &pass, version, base))
		if base != 0 && pass.Len() > 2*blockSize {
			t.Errorf("a change of one block takes %d bytes", pass.Len())
		}

		var err error
		successor.last, err = successor.Import(&pass, successor.last)
		must(t, err)
		if got, want := successor.restored(t, successor.last), old.restored(t, version); got != want {
			t.Errorf("got:\n%swant:\n%s", got, want)
		}
		base = version
	}

	// A Sender must recognize the imported blocks, although the two repositories have different keys.
	must(t, os.WriteFile(old.dir+"/a/table", table, 0o600))
	if successor.snap(); successor.sent > blockSize {
		t.Errorf("the next copy of unchanged data takes %d bytes", successor.sent)
	}
}
