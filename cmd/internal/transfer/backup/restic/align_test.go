package restic

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/testing/tier"
)

// alignedArchive returns the archive of files that are named 0, 1 and so on.
func alignedArchive(t *testing.T, files ...[]byte) []byte {
	t.Helper()
	var result bytes.Buffer
	out := archive.NewAlignedWriter(t.Context(), &result)
	for i, data := range files {
		stat := unix.Stat_t{Mode: unix.S_IFREG | 0o600, Size: int64(len(data)), Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid())}
		wantErr(t, out.Add(archive.File{Name: fmt.Sprint(i), Stat: stat, Data: []archive.Extent{{End: stat.Size}}, Body: bytes.NewReader(data)}), nil)
	}
	wantErr(t, out.Close(), nil)
	return result.Bytes()
}

// newTable returns a database's file. Each page has random rows, and free space.
func newTable(pages int) []byte {
	table := make([]byte, pages*8192+7)
	rows := rand.NewChaCha8([32]byte{})
	for page := range pages {
		_, _ = rows.Read(table[page*8192+200:][:7992])
	}
	return table
}

// wantLittleSentAgain saves some files twice, behind a file that grows.
func wantLittleSentAgain(t *testing.T, percent int64, files ...[]byte) {
	t.Helper()
	c := newClient(t)
	wantErr(t, c.Init(t.Context()), nil)
	for i, catalogPages := range []int{3, 20} {
		aligned := alignedArchive(t, append([][]byte{newTable(catalogPages)}, files...)...)
		saved, err := c.Save(t.Context(), "host", "a.tar", []string{"x"}, func(_ context.Context, w io.Writer) error {
			_, err := w.Write(aligned)
			return err
		})
		wantErr(t, err, nil)
		t.Logf("%d of %d bytes were new", saved.Added, saved.Size)
		if i > 0 && saved.Added > saved.Size*percent/100 {
			t.Errorf("want at most %d %%", percent)
		}
	}
}

func TestUnchangedTableIsNotSentAgain(t *testing.T) { wantLittleSentAgain(t, 5, newTable(3000)) }

func TestUnchangedSmallFilesAreNotSentAgain(t *testing.T) {
	tier.CI(t)
	wantLittleSentAgain(t, 50, slices.Collect(slices.Chunk(newTable(10_000), 3000))...)
}

func TestAlignedArchiveUnpacks(t *testing.T) {
	table := newTable(600)
	aligned := alignedArchive(t, newTable(3), table)
	byTar, byRestore := t.TempDir(), t.TempDir()
	untar := exec.Command("tar", "-x", "-C", byTar)
	untar.Stdin = bytes.NewReader(aligned)
	wantErr(t, untar.Run(), nil)
	root, err := archive.Open(byRestore)
	wantErr(t, err, nil)
	defer root.Close()
	wantErr(t, root.Unpack(t.Context(), bytes.NewReader(aligned), "/", archive.UnpackOptions{Exact: true}), nil)

	for _, dir := range []string{byTar, byRestore} {
		files, _ := os.ReadDir(dir)
		if got, _ := os.ReadFile(filepath.Join(dir, "1")); len(files) != 2 || !bytes.Equal(got, table) {
			t.Errorf("%s has %v, and a table of %d bytes", dir, files, len(got))
		}
	}
}
