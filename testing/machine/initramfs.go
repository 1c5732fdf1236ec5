package machine

import (
	_ "embed"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// initScript is the guest's first process.
//
//go:embed init.sh
var initScript []byte

// needed matches the kernel modules that the guest needs to mount the host's files and to run containers.
var needed = regexp.MustCompile(`/(modules\.\w+|kernel/(net|lib|crypto|fs/(9p|fscache|netfs|overlayfs)|drivers/virtio)/.*|kernel/drivers/net/[^/]*)$`)

// library matches a path in ldd's output: "libc.so.6 => /lib/libc.so.6 (0x7f...)".
var library = regexp.MustCompile(`\s/\S+`)

// file is an entry of an initramfs.
type file struct {
	path string // without a leading slash
	mode fs.FileMode
	body []byte
}

// initramfs returns the initial files of a guest that mounts the host's root and then runs script. The modules, the
// programs and their libraries are preloaded below "upper", because old kernels read the host's files only four
// kilobytes at a time.
func initramfs(modules, script string, programs []string) ([]file, error) {
	busybox, err := os.ReadFile("/bin/busybox")
	if err != nil {
		return nil, err
	}
	files := []file{{"init", 0o755, initScript}, {"script", 0o644, []byte(script)}, {"bin/busybox", 0o755, busybox}}

	paths, err := withLibraries(programs)
	if err != nil {
		return nil, err
	}

	err = filepath.WalkDir(modules, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && needed.MatchString(path) {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	for _, p := range paths {
		body, err := os.ReadFile(p)
		if err != nil {
			return nil, err
		}
		files = append(files, file{"upper" + p, 0o755, body})
	}
	return files, nil
}

// withLibraries returns the paths of the programs and their shared libraries, with symbolic links resolved.
func withLibraries(programs []string) ([]string, error) {
	found := make(map[string]bool)
	for _, name := range programs {
		program, err := exec.LookPath(name)
		if err != nil {
			return nil, err
		}
		libraries, _ := exec.Command("ldd", program).Output() // fails for static programs
		for _, p := range append(library.FindAllString(string(libraries), -1), program) {
			if p, err = filepath.EvalSymlinks(strings.TrimSpace(p)); err != nil {
				return nil, err
			}
			found[p] = true
		}
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// pack writes files as a cpio archive (see driver-api/early-userspace/buffer-format in the kernel's documentation). An
// entry is a header of thirteen 8-digit hexadecimal numbers, then the name and the content, each padded to four bytes.
func pack(to string, files []file) error {
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()

	pad := func(n int) []byte { return make([]byte, -n&3) }
	for i, f := range append(withDirs(files), file{path: "TRAILER!!!"}) {
		kind := uint32(0o100000)
		if f.mode.IsDir() {
			kind = 0o040000
		}

		head := []byte("070701")
		fields := []uint32{uint32(i + 1), kind | uint32(f.mode.Perm()), 0, 0, 1, 0, uint32(len(f.body)), 0, 0, 0, 0, uint32(len(f.path) + 1), 0}
		for _, n := range fields {
			head = fmt.Appendf(head, "%08X", n)
		}
		head = append(head, f.path+"\x00"...)

		for _, part := range [][]byte{head, pad(len(head)), f.body, pad(len(f.body))} {
			if _, err := out.Write(part); err != nil {
				return err
			}
		}
	}
	return out.Close()
}

// withDirs returns files with each parent directory inserted before its first use.
func withDirs(files []file) []file {
	var out []file
	seen := map[string]bool{".": true}
	var add func(dir string)
	add = func(dir string) {
		if !seen[dir] {
			seen[dir] = true
			add(path.Dir(dir))
			out = append(out, file{path: dir, mode: fs.ModeDir | 0o755})
		}
	}

	for _, f := range files {
		add(path.Dir(f.path))
		out = append(out, f)
	}
	return out
}
