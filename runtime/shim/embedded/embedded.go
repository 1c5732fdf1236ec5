// Package embedded carries the compressed shim, and the init of --init, inside the daemon's binary.
package embedded

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/elf"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"
)

// The patterns also match the .txt placeholders, so that the package compiles without the .gz files that make adds.
//
//go:embed shim.* init.*
var files embed.FS

// Unpack writes the shim below dir and returns its path. The name includes a content hash, so that an upgrade does not
// overwrite the shim that running containers need for their deletion.
func Unpack(dir string) (string, error) { return unpackFile("shim", dir, 0o700) }

// UnpackInit writes the init below dir and returns its path. It is world-executable, because containers run it as any
// user.
func UnpackInit(dir string) (string, error) { return unpackFile("init", dir, 0o755) }

func unpackFile(name, dir string, mode os.FileMode) (string, error) {
	gz, err := files.ReadFile(name + ".gz")
	if errors.Is(err, fs.ErrNotExist) {
		return copyItself("/proc/self/exe", name, dir, mode)
	}
	if err != nil {
		return "", err
	}
	return unpack(gz, dir, name, mode)
}

// copyItself installs the running program as the shim or init. A plain go build embeds neither.
func copyItself(program, name, dir string, mode os.FileMode) (string, error) {
	if name == "init" && needsLibraries(program) {
		return "", fmt.Errorf("--init: this minictl needs the C library, which images may lack: "+
			"build it with make, or with CGO_ENABLED=0: %w", errdefs.ErrNotImplemented)
	}
	text, err := os.ReadFile(program)
	if err != nil {
		return "", fmt.Errorf("read the running program: %w", err)
	}
	return place(text, bytes.NewReader(text), dir, name, mode)
}

// needsLibraries reports whether a program is dynamically linked.
func needsLibraries(program string) bool {
	f, err := elf.Open(program)
	if err != nil {
		return false // running it will report the problem
	}
	defer f.Close()
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			return true
		}
	}
	return false
}

func unpack(gz []byte, dir, name string, mode os.FileMode) (string, error) {
	z, err := gzip.NewReader(bytes.NewReader(gz))
	if err != nil {
		return "", fmt.Errorf("unpack %s: %w", name, err)
	}
	return place(gz, z, dir, name, mode)
}

// place writes a program below dir, named by the hash of identity, unless it exists.
func place(identity []byte, program io.Reader, dir, name string, mode os.FileMode) (string, error) {
	path := filepath.Join(dir, fmt.Sprintf("minictl-%s-%.16x", name, sha256.Sum256(identity)))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("unpack %s: %w", name, err)
	}

	f, err := os.CreateTemp(dir, ".new-")
	if err != nil {
		return "", fmt.Errorf("unpack %s: %w", name, err)
	}
	defer os.Remove(f.Name()) // gone already when all went well

	_, err = io.Copy(f, program)
	// Closed before the rename makes it visible: a file open for writing cannot be run.
	if err = errors.Join(err, f.Chmod(mode), f.Close()); err != nil {
		return "", fmt.Errorf("unpack %s: %w", name, err)
	}

	if err := os.Rename(f.Name(), path); err != nil {
		return "", fmt.Errorf("unpack %s: %w", name, err)
	}
	return path, nil
}
