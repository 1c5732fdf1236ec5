// Package embedded embeds the compressed daemon binary in the CLI binary. Linking the daemon in would make every command,
// which takes a few milliseconds, pay for initializing the daemon's packages.
package embedded

import (
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"
)

// The pattern also matches the .txt file, so that the package compiles before make has built the others.
//
//go:embed daemon.*
var files embed.FS

// errMissing means that this binary was built without the daemon.
var errMissing = errors.New("this binary was built without the daemon: build it with make")

// name is the unpacked file's name, which becomes the process name.
const name = "minictl"

// program is one compressed program. The numbers describe its uncompressed form.
type program struct {
	from fs.FS  // holds daemon.zst
	sum  string // SHA-256 in hexadecimal, which names the version
	size int64
	crc  uint32 // detects damage much faster than sum
}

// execDaemon replaces this process with the daemon, which it caches below dir. If dir is "" or unusable, the daemon runs from
// memory. execDaemon returns only on failure.
func execDaemon(dir string, args, env []string) error {
	p, err := load(files)
	if err != nil {
		return err
	}

	if dir != "" {
		path, err := p.keep(dir)
		if err == nil {
			err = unix.Exec(path, args, env)
		}
		if !unusableDir(err) {
			return fmt.Errorf("start the daemon's program: %w", err)
		}
	}

	if err := p.execInMemory(args, env); err != nil {
		return fmt.Errorf("start the daemon's program: %w", err)
	}
	return nil
}

// execOnce is like execDaemon, for short-lived commands.
func execOnce(args, env []string) error {
	p, err := load(files)
	if err != nil {
		return err
	}
	if path, ok := p.commandCopy(); ok {
		_ = unix.Exec(path, args, env) // on failure (a noexec mount, or removed), run from memory
	}
	if err := p.execInMemory(args, env); err != nil {
		return fmt.Errorf("start the program with docker's commands: %w", err)
	}
	return nil
}

// unusableDir reports whether err means that a directory cannot be written to or executed from.
func unusableDir(err error) bool {
	for _, e := range []error{fs.ErrPermission, fs.ErrNotExist, unix.EROFS, unix.ENOSPC, unix.EDQUOT} { // another build may evict ours
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

func load(from fs.FS) (program, error) {
	p := program{from: from}
	facts, err := fs.ReadFile(from, "daemon.facts")
	if err == nil {
		_, err = fs.Stat(from, "daemon.zst")
	}
	if errors.Is(err, fs.ErrNotExist) {
		return p, errMissing
	}
	if err != nil {
		return p, err
	}

	if _, err := fmt.Sscanf(string(facts), "%s %d %d\n", &p.sum, &p.size, &p.crc); err != nil || len(p.sum) != 2*sha256.Size {
		return p, fmt.Errorf("daemon.facts: %q: want a SHA-256, a size and a CRC-32", facts)
	}
	return p, nil
}

func (p program) execInMemory(args, env []string) error {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	w := os.NewFile(uintptr(fd), name)
	defer w.Close()
	if err := p.unpack(w); err != nil {
		return err
	}
	return unix.Exec(fmt.Sprintf("/proc/self/fd/%d", fd), args, env)
}

func (p program) unpack(w io.Writer) error {
	f, err := p.from.Open("daemon.zst")
	if err != nil {
		return err
	}
	defer f.Close()

	z, err := zstd.NewReader(f)
	if err != nil {
		return err
	}
	defer z.Close()
	return p.copyVerified(w, z)
}

// copyVerified copies r to w, and fails unless that was the program.
func (p program) copyVerified(w io.Writer, r io.Reader) error {
	h := crc32.NewIEEE()
	n, err := io.Copy(io.MultiWriter(w, h), r)
	if err == nil && (n != p.size || h.Sum32() != p.crc) {
		return errors.New("the program is damaged: install minictl again")
	}
	return err
}
