package embedded

import (
	"bytes"
	"compress/gzip"
	"debug/elf"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
)

func TestUnpack(t *testing.T) {
	var gz bytes.Buffer
	w := gzip.NewWriter(&gz)
	w.Write([]byte("#!/bin/sh\n"))
	w.Close()
	dir := t.TempDir()
	path, err := unpack(gz.Bytes(), dir, "shim", 0o700)
	if err != nil {
		t.Fatal(err)
	}

	if b, _ := os.ReadFile(path); string(b) != "#!/bin/sh\n" {
		t.Errorf("content %q", b)
	}
	if fi, _ := os.Lstat(path); fi.Mode() != 0o700 {
		t.Errorf("mode %v", fi.Mode())
	}

	before, _ := os.Stat(path)
	if again, err := unpack(gz.Bytes(), dir, "shim", 0o700); again != path || err != nil {
		t.Errorf("again: %s, %v", again, err)
	}
	if after, _ := os.Stat(path); !os.SameFile(before, after) {
		t.Error("an intact copy was written again")
	}

	for _, damaged := range []string{"", "#!/bin", strings.Repeat("\x00", 10)} {
		if err := os.WriteFile(path, []byte(damaged), 0o700); err != nil {
			t.Fatal(err)
		}
		_, err := unpack(gz.Bytes(), dir, "shim", 0o700)
		if b, _ := os.ReadFile(path); err != nil || string(b) != "#!/bin/sh\n" {
			t.Errorf("in place of %q: %q, %v", damaged, b, err)
		}
	}

	if _, err := unpack(gz.Bytes()[:gz.Len()-3], dir, "shim", 0o700); err == nil {
		t.Error("a truncated archive was unpacked")
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("files %v", left)
	}
	if _, err := unpack([]byte("no gzip"), dir, "shim", 0o700); err == nil {
		t.Error("rubbish unpacked")
	}
}

// TestItself: a program that carries no others is copied in their place, but for an init that images could not run.
func TestItself(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "program")
	write := func(kind elf.ProgType) {
		t.Helper()
		var text bytes.Buffer
		h := elf.Header64{
			Ident: [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
			Type:  uint16(elf.ET_EXEC), Machine: uint16(elf.EM_X86_64), Version: uint32(elf.EV_CURRENT), Phoff: 64, Ehsize: 64, Phentsize: 56, Phnum: 1,
		}
		if err := errors.Join(binary.Write(&text, binary.LittleEndian, h), binary.Write(&text, binary.LittleEndian, elf.Prog64{Type: uint32(kind)}),
			os.WriteFile(program, text.Bytes(), 0o700)); err != nil {
			t.Fatal(err)
		}
	}

	write(elf.PT_LOAD)
	for _, name := range []string{"shim", "init"} {
		path, err := copyItself(program, name, dir, 0o755)
		if err != nil || !strings.HasPrefix(filepath.Base(path), "minictl-"+name+"-") {
			t.Errorf("%s: %q, %v", name, path, err)
			continue
		}
		was, _ := os.ReadFile(program)
		if is, err := os.ReadFile(path); err != nil || !bytes.Equal(is, was) {
			t.Errorf("%s: %d bytes of %d, %v", name, len(is), len(was), err)
		}
	}

	write(elf.PT_INTERP)
	if _, err := copyItself(program, "shim", dir, 0o700); err != nil {
		t.Errorf("the shim runs on the host: %v", err)
	}
	if path, err := copyItself(program, "init", dir, 0o755); !errdefs.IsNotImplemented(err) {
		t.Errorf("an init that needs libraries: %q, %v", path, err)
	}
}

func TestOnlyOldInitsAreRemoved(t *testing.T) {
	dir := t.TempDir()
	stays := map[string]bool{"minictl-init-old": false, "minictl-init-new": true, "minictl-shim-old": true}
	for name := range stays {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	removeOtherInits(filepath.Join(dir, "minictl-init-new"))
	for name, want := range stays {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s: stat returns %v", name, err)
		}
	}
}
