package volumes

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"
	mobyvolume "github.com/moby/moby/api/types/volume"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/testing/disk"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// withData returns a host that has the empty volume data.
func withData(t *testing.T, dir string) *Volumes {
	t.Helper()
	v := open(t, dir)
	_, err := v.Commands.VolumeCreate(t.Context(),
		mobyvolume.CreateRequest{Name: "data", Labels: map[string]string{"a": "b"}})
	must(t, err)
	return v
}

func shell(t *testing.T, dir, script string, input []byte) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Stdin, cmd.Stderr = dir, bytes.NewReader(input), os.Stderr
	out, err := cmd.Output()
	must(t, err)
	return out
}

// GNU tar is the judge: it reads our archives, writes some for us, and describes each result.
func TestArchivesKeepEverything(t *testing.T) {
	const pack = `tar -c --sparse --sparse-version=0.0 --xattrs --sort=name --pax-option=exthdr.name=x,delete=atime,delete=ctime .`

	v := withData(t, t.TempDir())
	data := v.Storage.Path("data")
	shell(t, data, `mkdir d; echo a > d/file; ln d/file hard; ln -s /nowhere soft; mkfifo pipe; : > empty; truncate -s 1M hole
		truncate -s 8M sparse; echo b >> sparse; truncate -s 16M sparse; cp sparse d/`+strings.Repeat("ü", 100)+`
		chown -h 70:71 . soft hard 2>/dev/null || true; chmod 4750 hard; chmod 700 .`, nil)
	for _, name := range []string{"", "/d", "/hard", "/sparse"} {
		if err := unix.Setxattr(data+name, "user.a=b", []byte("c\x00d"), 0); !errors.Is(err, unix.ENOTSUP) {
			must(t, err)
		}
	}
	want := shell(t, data, pack, nil)

	var ours bytes.Buffer
	must(t, export(t.Context(), v, "data", false, nil, &ours))
	extracted := t.TempDir()
	shell(t, extracted, "tar -xp --xattrs --numeric-owner", ours.Bytes())

	must(t, v.Commands.VolumeImport(t.Context(), "ours", nil, &ours))
	must(t, v.Commands.VolumeImport(t.Context(), "gnu", nil,
		bytes.NewReader(shell(t, data, "tar -cz --sparse --xattrs .", nil))))

	for _, dir := range []string{extracted, v.Storage.Path("ours"), v.Storage.Path("gnu")} {
		if got := shell(t, dir, pack, nil); !bytes.Equal(got, want) {
			t.Errorf("%s differs:\n%s", dir, shell(t, dir, "ls -lasR --full-time . "+data, nil))
		}
	}
}

func TestImportIsAllOrNothing(t *testing.T) {
	v := withData(t, t.TempDir())
	archive := shell(t, t.TempDir(), "echo a > a; head -c 2048 /dev/zero > b; tar -cb1 a b", nil)

	for n := 0; n < len(archive); n += 256 {
		for _, name := range []string{"new", "data"} {
			if err := v.Commands.VolumeImport(t.Context(), name, nil,
				bytes.NewReader(archive[:n])); !errdefs.IsInvalidArgument(err) {
				t.Fatalf("%d of %d bytes: %v", n, len(archive), err)
			}
		}
	}
	if left := shell(t, v.Storage.dir, "find . -type f", nil); len(left) > 0 || names(t, v, nil) != "data" {
		t.Errorf("left: %s %s", left, names(t, v, nil))
	}

	must(t, v.Mounter.Mount(user("c", false, "data")))
	if err := v.Commands.VolumeImport(t.Context(), "data", nil, bytes.NewReader(archive)); !errdefs.IsConflict(err) {
		t.Errorf("import under a running container: %v", err)
	}
	v.Mounter.Unmount(user("c", false, "data"))

	must(t, v.Commands.VolumeImport(t.Context(), "data", nil, bytes.NewReader(archive)))
	if err := v.Commands.VolumeImport(t.Context(), "data", nil, bytes.NewReader(archive)); !errdefs.IsConflict(err) {
		t.Errorf("import over data: %v", err)
	}
}

func TestImportLosesNothing(t *testing.T) {
	v := withData(t, t.TempDir())
	archive := shell(t, t.TempDir(), "echo a > a; tar -c --pax-option=SCHILY.xattr.com.apple.quarantine:=1 -H pax a", nil)
	if err := v.Commands.VolumeImport(t.Context(), "two", nil,
		bytes.NewReader(bytes.Repeat(archive, 2))); !errdefs.IsInvalidArgument(err) {
		t.Errorf("two archives in a row: %v", err)
	}

	disk := t.TempDir()
	shell(t, v.Storage.dir, "mkdir -p unknown/_data/files; rmdir data/_data; ln -s "+disk+" data/_data", nil)
	wantConflict(t, "over files without a record",
		v.Commands.VolumeImport(t.Context(), "unknown", nil, bytes.NewReader(archive)))

	must(t, v.Commands.VolumeImport(t.Context(), "data", nil, bytes.NewReader(archive)))
	shell(t, disk, "test -f a", nil)
}

func TestImportOfOtherArchives(t *testing.T) {
	v := open(t, t.TempDir())
	for name, pack := range map[string]string{"twice": "find d | tar -cT -", "dump": "tar -cg snar d", "label": "tar -cV monday d"} {
		archive := shell(t, t.TempDir(), "mkdir d; echo a > d/a; ln d/a d/b; "+pack, nil)
		must(t, v.Commands.VolumeImport(t.Context(), name, nil, bytes.NewReader(archive)))
		shell(t, v.Storage.Path(name), "test -s d/a -a d/a -ef d/b", nil)
	}

	if err := v.Commands.VolumeImport(t.Context(), "sql", nil, strings.NewReader("SELECT 1;")); err == nil ||
		!strings.Contains(err.Error(), "not a tar") {
		t.Error(err)
	}
}

func export(ctx context.Context, v *Volumes, name string, force bool, warn func(string), w io.Writer) error {
	reading, err := v.Commands.OpenExport(ctx, name, force, warn)
	if err != nil {
		return err
	}
	defer reading.Close()
	return reading.Pack(ctx, w, force)
}

// rewriter changes a file whenever it gets a part of an archive.
type rewriter struct{ file string }

func (r rewriter) Write(b []byte) (int, error) {
	old, _ := os.ReadFile(r.file) // it is missing at first
	return len(b), os.WriteFile(r.file, append(old, 'x'), 0o600)
}

func TestExportNoticesAWriter(t *testing.T) {
	v := withData(t, t.TempDir())
	writer := rewriter{v.Storage.Path("data") + "/counter"}
	wantConflict(t, "an export", export(t.Context(), v, "data", false, func(string) {}, writer))
	must(t, export(t.Context(), v, "data", true, nil, writer))
}

func TestExportNoticesAWriteBeforeTheFilesTurn(t *testing.T) {
	v := withData(t, t.TempDir())
	shell(t, v.Storage.Path("data"), "head -c 1M /dev/urandom > first; echo a > last", nil)
	// The loop ends once the file's time, which follows a coarser clock, is later than the export's start.
	const rewrite = `now=$(date +%s%N); until echo b > last; [ $(date -r last +%s%N) -gt $now ]; do :; done`
	writer := &firstWrite{then: func() { shell(t, v.Storage.Path("data"), rewrite, nil) }}
	wantConflict(t, "an export", export(t.Context(), v, "data", false, func(string) {}, writer))
}

// firstWrite calls a function when it gets the first part of an archive.
type firstWrite struct {
	once sync.Once
	then func()
}

func (w *firstWrite) Write(b []byte) (int, error) {
	w.once.Do(w.then)
	return len(b), nil
}

func TestMaxSizeCountsSharedBlocks(t *testing.T) {
	v := withData(t, disk.WithReflinks(t))
	shell(t, v.Storage.Path("data"), "head -c 20M /dev/zero > a; for i in $(seq 10); do cp --reflink a $i; done", nil)
	reading, err := v.Readings.Read("data")
	must(t, err)
	defer reading.Close()

	size, sizeErr := reading.Size()
	bound, boundErr := reading.MaxSize()
	if must(t, sizeErr, boundErr); bound < size {
		t.Errorf("the bound is %d bytes, and the size %d", bound, size)
	}
}
