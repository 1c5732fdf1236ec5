// Package embedded carries three compressed programs inside the daemon's binary: the containerd shim, the init of
// --init, and the reverse proxy ("edge") that passes requests from outside to services.
package embedded

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/elf"
	"embed"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/atomicfile"
)

// The patterns also match the .txt placeholders, so that the package compiles without the .gz files that make adds.
//
//go:embed shim.* init.* edge.*
var files embed.FS

// Unpack writes the shim below dir and returns its path. The name includes a content hash, so that an upgrade does not
// overwrite the shim that running containers need for their deletion.
func Unpack(dir string) (string, error) { return unpackFile("shim", dir, 0o700) }

// UnpackInit writes the init below dir and returns its path. It is world-executable, because containers run it as any
// user. The inits of other versions of minictl are removed; a running container keeps its own through its mount.
func UnpackInit(dir string) (string, error) {
	path, err := unpackFile("init", dir, 0o755)
	if err != nil {
		return "", err
	}
	removeOtherInits(path)
	return path, nil
}

func removeOtherInits(path string) {
	dir := filepath.Dir(path)
	entries, _ := os.ReadDir(dir) // the next start tries again
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), "minictl-init-") && entry.Name() != filepath.Base(path) {
			_ = os.Remove(filepath.Join(dir, entry.Name()))
		}
	}
}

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

	path := pathOf(dir, name, text)
	return path, place(path, bytes.NewReader(text), crc32.ChecksumIEEE(text), mode)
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

	// gzip ends with the content's checksum and size, so an intact copy is recognized without decompressing.
	const gzipTrailerSize = 8
	checksum := binary.LittleEndian.Uint32(gz[len(gz)-gzipTrailerSize:])
	path := pathOf(dir, name, gz)
	return path, place(path, z, checksum, mode)
}

// pathOf returns a program's path in dir. It includes a hash of identity, which is the program's plain or gzipped
// bytes.
func pathOf(dir, name string, identity []byte) string {
	return filepath.Join(dir, fmt.Sprintf("minictl-%s-%.16x", name, sha256.Sum256(identity)))
}

// place writes a program to path, unless an intact copy is there.
func place(path string, program io.Reader, checksum uint32, mode os.FileMode) error {
	if intact(path, checksum) {
		return nil
	}

	if err := writeProgram(path, program, mode); err != nil {
		return fmt.Errorf("unpack %s: %w", path, err)
	}
	return nil
}

// writeProgram writes a file atomically, without holding its contents in memory.
func writeProgram(path string, program io.Reader, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Stream(path, mode, func(w io.Writer) error {
		_, err := io.Copy(w, program)
		return err
	})
}

// intact reports whether a file has the given CRC-32.
func intact(path string, checksum uint32) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()

	h := crc32.NewIEEE()
	_, err = io.Copy(h, f)
	return err == nil && h.Sum32() == checksum
}
