package source

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/packaging"
)

// Client returns the running program, if it is for Linux, and the programs that came with it from cmd/build or an archive.
func Client(version string) (*Source, error) {
	programs := map[string][]byte{}
	executable, err := os.Executable()
	if own, ok := debug.ReadBuildInfo(); ok && err == nil {
		programs = programsBeside(executable, own.Main)
	}

	if runtime.GOOS == "linux" {
		programs[runtime.GOARCH], err = os.ReadFile("/proc/self/exe") // even if its file has been replaced
		if err != nil {
			return nil, fmt.Errorf("read this program: %w", err)
		}
	}

	s := &Source{Name: "this client", Version: version}
	for arch, program := range programs {
		s.Files = append(s.Files, File{Arch: arch, Format: Archive, ProgramSum: Sum(program)})
	}
	s.read = func(_ context.Context, f File) ([]byte, error) { return pack(programs[f.Arch]) }
	return s, nil
}

// programsBeside returns the files linux_ARCH/minictl that belong to a client, by processor. They are in its folder, or below libexec
// for the archive of a server.
func programsBeside(client string, module debug.Module) map[string][]byte {
	if target, err := filepath.EvalSymlinks(client); err == nil {
		client = target
	}
	own := filepath.Dir(client)

	programs := map[string][]byte{}
	for _, dir := range []string{own, filepath.Join(own, "..", "libexec", "minictl")} {
		for _, arch := range []string{"amd64", "arm64"} {
			// After an error, the plan says how to get the program if a host needs it.
			program, err := os.ReadFile(filepath.Join(dir, "linux_"+arch, "minictl"))
			if err == nil && isBuildOf(program, module, arch) {
				programs[arch] = program
			}
		}
	}
	return programs
}

// isBuildOf reports whether a program was built from a module's commit for a processor.
func isBuildOf(program []byte, module debug.Module, arch string) bool {
	info, err := buildinfo.Read(bytes.NewReader(program))
	if err != nil {
		return false
	}
	sameCommit := info.Main.Path == module.Path && info.Main.Version == module.Version
	return sameCommit && slices.Contains(info.Settings, debug.BuildSetting{Key: "GOARCH", Value: arch})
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
