package embedded

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
)

// EdgeProgram is the file name of the edge proxy, at the root of its image. That is the reverse proxy which passes
// requests from outside to services. make embeds it in the daemon as edge.gz.
const EdgeProgram = "minictl-edge"

// EdgeVersion returns a hash that differs between two builds of the proxy.
func EdgeVersion() (string, error) {
	f, err := files.Open("edge.gz")
	if errors.Is(err, fs.ErrNotExist) {
		f, err = os.Open("/proc/self/exe")
	}
	if err != nil {
		return "", fmt.Errorf("read the proxy's program: %w", err)
	}
	defer f.Close()

	h := sha256.New()
	_, err = io.Copy(h, f)
	return fmt.Sprintf("%.6x", h.Sum(nil)), err
}

// WriteEdge writes the proxy's root file system as a tar archive.
func WriteEdge(w io.Writer) error {
	root, err := edgeFiles()
	if err != nil {
		return fmt.Errorf("read the proxy's program: %w", err)
	}

	archive := tar.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(root)) {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(root[name]))}); err != nil {
			return err
		}
		if _, err := archive.Write(root[name]); err != nil {
			return err
		}
	}
	return archive.Close()
}

func edgeFiles() (map[string][]byte, error) {
	gz, err := files.Open("edge.gz")
	if errors.Is(err, fs.ErrNotExist) {
		return ownFiles()
	}
	if err != nil {
		return nil, err
	}
	defer gz.Close()

	z, err := gzip.NewReader(gz)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(z)
	return map[string][]byte{EdgeProgram: text}, err
}

// ownFiles returns a root file system with the running program as the proxy, because a plain go build embeds no proxy.
// With cgo, the result includes the dynamic loader and, in /lib, the loaded libraries.
func ownFiles() (map[string][]byte, error) {
	text, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return nil, err
	}
	program, err := elf.NewFile(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}

	root, interp := map[string][]byte{EdgeProgram: text}, program.Section(".interp")
	if interp == nil {
		return root, nil
	}

	// The section holds the loader's absolute path, which ends in a zero byte. Names in the archive have no leading
	// slash.
	loader, err := interp.Data()
	if err != nil {
		return nil, err
	}
	if root[strings.Trim(string(loader), "/\x00")], err = os.ReadFile(strings.TrimRight(string(loader), "\x00")); err != nil {
		return nil, err
	}

	// A line has addresses, permissions, offset, device, inode and path. Libraries are among the executable mappings.
	mapped, err := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(mapped)) {
		if f := strings.Fields(line); len(f) > 5 && strings.Contains(f[1], "x") {
			addLibrary(root, f[5])
		}
	}
	return root, err
}

// addLibrary adds a shared library to root under its SONAME. Other files are ignored.
func addLibrary(root map[string][]byte, path string) {
	lib, err := elf.Open(path)
	if err != nil {
		return
	}
	defer lib.Close()

	names, _ := lib.DynString(elf.DT_SONAME)
	for _, name := range names {
		root["lib/"+name], _ = os.ReadFile(path) // the loader reports a damaged library
	}
}
