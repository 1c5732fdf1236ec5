package source

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime"
	"time"

	"github.com/minictl/minictl/cmd/packaging"
)

// Client returns the running program as a source. On other systems than Linux it has no files.
func Client(version string) (*Source, error) {
	s := &Source{Name: "this client", Version: version}
	if runtime.GOOS != "linux" {
		return s, nil
	}

	program, err := os.ReadFile("/proc/self/exe") // even if its file has been replaced
	if err != nil {
		return nil, fmt.Errorf("read this program: %w", err)
	}

	s.ProgramSum = Sum(program)
	s.Files = []File{{Arch: runtime.GOARCH, Format: Archive}}
	s.read = func(context.Context, File) ([]byte, error) { return pack(program) }
	return s, nil
}

// pack returns an archive like that of a release, without the manuals and with the scripts of the Debian package.
func pack(program []byte) ([]byte, error) {
	var archive bytes.Buffer
	compressed, _ := gzip.NewWriterLevel(&archive, gzip.BestSpeed) // the level is valid
	w := tar.NewWriter(compressed)

	add := func(name string, mode int64, content []byte) error {
		// A host whose clock is behind would complain of the present.
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(content)), ModTime: time.Unix(1, 0)}); err != nil {
			return err
		}
		_, err := w.Write(content)
		return err
	}

	const units, share = "lib/systemd/system", "share/minictl"
	places := map[string]string{
		".service": units, ".socket": units, ".network": "lib/systemd/network", ".rules": "lib/udev/rules.d", ".yml": share, ".json": share,
	}
	err := fs.WalkDir(packaging.Files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}

		text, err := packaging.Files.ReadFile(name)
		if err != nil {
			return err
		}
		return add(path.Join(places[path.Ext(name)], name), 0o644, bytes.ReplaceAll(text, []byte("@BINDIR@"), []byte("/usr/local/bin")))
	})

	err = errors.Join(err, add("bin/minictl", 0o755, program), w.Close(), compressed.Close())
	return archive.Bytes(), err
}
