package embedded

import (
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/klauspost/compress/zstd"

	"github.com/minictl/minictl/testing/disk"

	"github.com/minictl/minictl/cmd/internal/api"
)

const (
	content = "#!/bin/sh\necho the daemon\n"
	sum     = "f1d4e0d3f8f5b0c1f1d4e0d3f8f5b0c1f1d4e0d3f8f5b0c1f1d4e0d3f8f5b0c1"
)

func carried(t *testing.T) program {
	t.Helper()
	z, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	return program{holding(z.EncodeAll([]byte(content), nil)), sum, int64(len(content)), crc32.ChecksumIEEE([]byte(content))}
}

func holding(compressed []byte) fs.FS { return fstest.MapFS{"daemon.zst": {Data: compressed}} }

func TestKeep(t *testing.T) {
	p, dir := carried(t), filepath.Join(t.TempDir(), "programs")
	old := filepath.Join(dir, "0123456789abcdef", name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(old), 0o700), os.WriteFile(old, nil, 0o700)); err != nil {
		t.Fatal(err)
	}

	if _, ok := p.kept(dir); ok {
		t.Error("kept before it was")
	}

	path, err := p.keep(dir)
	if err != nil {
		t.Fatal(err)
	}

	if got, err := os.ReadFile(path); string(got) != content {
		t.Errorf("unpacked %q, %v", got, err)
	}
	if st, err := os.Stat(path); err != nil || st.Mode() != 0o700 {
		t.Errorf("mode: %v, %v", st, err)
	}
	if want := filepath.Join(dir, sum[:16], "minictl"); path != want {
		t.Errorf("path %q, want %q", path, want)
	}

	if _, err := os.Stat(old); err != nil {
		t.Errorf("the cluster may still run the other release: %v", err)
	}

	left, err := filepath.Glob(filepath.Join(dir, "*", ".*"))
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %q, %v", left, err)
	}

	if got, ok := p.kept(dir); !ok || got != path {
		t.Errorf("kept: %q, %v, want %q", got, ok, path)
	}

	// What is there is not written again; what lacks its content is.
	before, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := p.keep(dir); err != nil {
		t.Fatal(err)
	}
	if after, err := os.Stat(path); err != nil || !os.SameFile(before, after) {
		t.Errorf("unpacked again: %v", err)
	}

	for _, damaged := range []string{"", strings.Repeat("\x00", len(content))} {
		interrupted := filepath.Join(filepath.Dir(path), ".new-1")
		if err := errors.Join(os.WriteFile(path, []byte(damaged), 0o700), os.WriteFile(interrupted, nil, 0o600)); err != nil {
			t.Fatal(err)
		}

		_, err := p.keep(dir)
		if got, _ := os.ReadFile(path); err != nil || string(got) != content {
			t.Errorf("in place of %q: %q, %v", damaged, got, err)
		}
		if _, err := os.Stat(interrupted); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the file of an interrupted write: %v", err)
		}
	}
}

func TestUserCopy(t *testing.T) {
	p, cache := carried(t), t.TempDir()
	path, ok := p.userCopy(cache)
	if got, _ := os.ReadFile(path); !ok || string(got) != content || !strings.HasPrefix(path, cache+"/") {
		t.Errorf("%s holds %q, %v", path, got, ok)
	}
}

// A damaged program is not left where it would be run.
func TestKeepDamaged(t *testing.T) {
	whole := carried(t)
	compressed, _ := fs.ReadFile(whole.from, "daemon.zst")
	for what, p := range map[string]program{
		"cut":       {holding(compressed[:len(compressed)-3]), sum, whole.size, whole.crc},
		"too short": {whole.from, sum, whole.size + 1, whole.crc},
		"changed":   {whole.from, sum, whole.size, whole.crc + 1},
		"no zstd":   {holding([]byte("nonsense")), sum, whole.size, whole.crc},
	} {
		dir := t.TempDir()
		if _, err := p.keep(dir); err == nil {
			t.Errorf("%s: no error", what)
		}
		left, err := filepath.Glob(filepath.Join(dir, "*", "*"))
		if err != nil || len(left) > 0 {
			t.Errorf("%s: left behind: %q, %v", what, left, err)
		}
	}
}

// TestOlderProgramThatStays: one that cannot be removed, here because something is mounted there, keeps no daemon from
// starting.
func TestOlderProgramThatStays(t *testing.T) {
	p, dir := carried(t), filepath.Join(t.TempDir(), "programs")
	disk.Small(t, filepath.Join(dir, "0123456789abcdef"), "size=64k")
	if path, err := p.keep(dir); err != nil {
		t.Errorf("%q: %v", path, err)
	}
}

func TestLoad(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	p, err := load(fstest.MapFS{"daemon.zst": file("packed"), "daemon.facts": file(sum + " 17 5\n")})
	if err != nil || p.crc != 5 || p.sum != sum || p.size != 17 {
		t.Errorf("got %+v, %v", p, err)
	}

	for _, from := range []fstest.MapFS{{}, {"daemon.facts": file(sum + " 17 5\n")}} {
		if _, err := load(from); !errors.Is(err, errMissing) {
			t.Errorf("%v: %v", from, err)
		}
	}

	for _, facts := range []string{"", "17\n", "abc 17 5\n", sum + "\n", sum + " x\n"} {
		_, err := load(fstest.MapFS{"daemon.zst": file("packed"), "daemon.facts": file(facts)})
		if err == nil || !strings.Contains(err.Error(), "want a SHA-256") {
			t.Errorf("%q: %v", facts, err)
		}
	}
}

func TestPlace(t *testing.T) {
	for args, want := range map[string]string{
		"minictl daemon": api.ProgramsDir, "minictl daemon --data-root /x -H unix:///y": api.ProgramsDir,
		"minictl daemon switch": api.ProgramsDir, "minictl daemon switch --dry-run": "", "minictl daemon switch try": "",
		"minictl help daemon": "", "minictl daemon --help": "", "minictl daemon --cleanup --purge": "", "minictl daemon --data-root /x --halt": "",
		"minictl daemon --config-file /x --validate": "", "minictl __complete daemon --": "",
	} {
		if got := place(strings.Fields(args)); got != want {
			t.Errorf("%s: %q, want %q", args, got, want)
		}
	}
}
