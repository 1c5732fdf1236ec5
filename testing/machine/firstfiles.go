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

// initProgram is the first that a machine runs.
//
//go:embed init.sh
var initProgram []byte

// needed are the files below a kernel's modules by which a machine reaches the files of this one, and that containers need.
var needed = regexp.MustCompile(`/(modules\.\w+|kernel/(net|lib|crypto|fs/(9p|fscache|netfs|overlayfs)|drivers/virtio)/.*|kernel/drivers/net/[^/]*)$`)

// library is a path in what ldd prints: "libc.so.6 => /lib/libc.so.6 (0x7f...)".
var library = regexp.MustCompile(`\s/\S+`)

// file is one that the kernel has before it knows of any disk.
type file struct {
	path string // without a slash at its beginning
	mode fs.FileMode
	body []byte
}

// firstFiles are those of a machine that takes its root from this one, and then does what script says. What it needs most, modules
// and the programs with their libraries, is in its memory from the beginning, below "upper": old kernels fetch files from this
// machine in pieces of four kilobytes.
func firstFiles(modules, script string, programs []string) ([]file, error) {
	busybox, err := os.ReadFile("/bin/busybox")
	if err != nil {
		return nil, err
	}
	files := []file{{"init", 0o755, initProgram}, {"script", 0o644, []byte(script)}, {"bin/busybox", 0o755, busybox}}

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

// withLibraries are the files that the programs consist of, by paths without links.
func withLibraries(programs []string) ([]string, error) {
	found := make(map[string]bool)
	for _, name := range programs {
		program, err := exec.LookPath(name)
		if err != nil {
			return nil, err
		}
		libraries, _ := exec.Command("ldd", program).Output() // fails for static ones
		for _, p := range append(library.FindAllString(string(libraries), -1), program) {
			if p, err = filepath.EvalSymlinks(strings.TrimSpace(p)); err != nil {
				return nil, err
			}
			found[p] = true
		}
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// pack writes files as the kernel unpacks them (its documentation: driver-api/early-userspace/buffer-format): each has a head
// of thirteen numbers in eight hexadecimal digits, a name and its content, both filled up to four bytes.
func pack(to string, files []file) error {
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()

	fill := func(n int) []byte { return make([]byte, -n&3) }
	for i, f := range append(withFolders(files), file{path: "TRAILER!!!"}) {
		kind := uint32(0o100000)
		if f.mode.IsDir() {
			kind = 0o040000
		}
		head := []byte("070701")
		for _, n := range []uint32{uint32(i + 1), kind | uint32(f.mode.Perm()), 0, 0, 1, 0, uint32(len(f.body)), 0, 0, 0, 0, uint32(len(f.path) + 1), 0} {
			head = fmt.Appendf(head, "%08X", n)
		}
		head = append(head, f.path+"\x00"...)
		for _, part := range [][]byte{head, fill(len(head)), f.body, fill(len(f.body))} {
			if _, err := out.Write(part); err != nil {
				return err
			}
		}
	}
	return out.Close()
}

// withFolders puts the folders that files need before them.
func withFolders(files []file) []file {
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
