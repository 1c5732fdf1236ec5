// Package inside embeds the compressed daemon binary in the CLI binary. Linking the daemon in would make every command,
// which takes a few milliseconds, pay for initializing the daemon's packages.
package inside

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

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

// program is one compressed program.
type program struct {
	compressed []byte
	sum        string // SHA-256 of the uncompressed program, in hexadecimal
	size       int64  // in bytes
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

// execOnce is like execDaemon, for short-lived commands. It uses a copy cached below dir, but does not create one.
func execOnce(dir string, args, env []string) error {
	p, err := load(files)
	if err != nil {
		return err
	}
	if path, ok := p.kept(dir); ok {
		_ = unix.Exec(path, args, env) // on failure (another user's file, or removed), run from memory
	}
	if err := p.execInMemory(args, env); err != nil {
		return fmt.Errorf("start the program with docker's commands: %w", err)
	}
	return nil
}

// unusableDir reports whether err means that a directory cannot be written to or executed from.
func unusableDir(err error) bool {
	for _, e := range []error{fs.ErrPermission, unix.EROFS, unix.ENOSPC, unix.EDQUOT} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

func load(from fs.FS) (program, error) {
	var p program
	facts, err := fs.ReadFile(from, "daemon.facts")
	if err == nil {
		p.compressed, err = fs.ReadFile(from, "daemon.zst")
	}
	if errors.Is(err, fs.ErrNotExist) {
		return p, errMissing
	}
	if err != nil {
		return p, err
	}

	if _, err := fmt.Sscanf(string(facts), "%s %d\n", &p.sum, &p.size); err != nil || len(p.sum) != 2*sha256.Size {
		return p, fmt.Errorf("daemon.facts: %q: want a checksum and a size: %w", facts, err)
	}
	return p, nil
}

// keep unpacks the program below dir unless it is there, removes other versions, and returns its path.
func (p program) keep(dir string) (string, error) {
	path, ok := p.kept(dir)
	if ok {
		return path, nil
	}

	home := filepath.Dir(path)
	if err := os.MkdirAll(home, 0o700); err != nil {
		return "", err
	}

	f, err := os.CreateTemp(home, ".new-")
	if err != nil {
		return "", err
	}
	defer os.Remove(f.Name()) // gone already when all went well

	// Closed before the rename makes it visible: a file open for writing cannot be run.
	if err := errors.Join(p.unpack(f), f.Chmod(0o700), f.Close()); err != nil {
		return "", err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return "", err
	}

	p.tidy(dir)
	return path, nil
}

// kept returns the program's path below dir and reports whether it is there. It checks the size, because a power cut
// may leave a truncated file.
func (p program) kept(dir string) (path string, ok bool) {
	path = filepath.Join(dir, p.sum[:16], name)
	st, err := os.Stat(path)
	return path, err == nil && st.Size() == p.size
}

// tidy removes other versions, ignoring errors. Removing the file of a running program is harmless.
func (p program) tidy(dir string) {
	all, _ := os.ReadDir(dir)
	for _, e := range all {
		if e.Name() != p.sum[:16] {
			_ = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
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
	z, err := zstd.NewReader(bytes.NewReader(p.compressed))
	if err != nil {
		return err
	}
	defer z.Close()
	n, err := z.WriteTo(w)
	if err == nil && n != p.size {
		err = fmt.Errorf("%d of %d bytes: %w", n, p.size, io.ErrUnexpectedEOF)
	}
	return err
}
