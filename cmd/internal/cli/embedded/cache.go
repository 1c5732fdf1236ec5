package embedded

import (
	"io"
	"os"
	"path/filepath"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/usercache"
	"github.com/minictl/minictl/runtime/atomicfile"
)

// commandCopy returns an unpacked copy for a short-lived command. Root needs none of its own where a daemon has left one.
func (p program) commandCopy() (path string, ok bool) {
	if path, ok := p.kept(api.ProgramsDir); ok && os.Geteuid() == 0 {
		return path, true
	}

	dir, ok := usercache.Dir("programs")
	if !ok {
		return "", false
	}
	return p.userCopy(dir)
}

// userCopy returns the copy in a directory of the user's cache, which it creates on first use.
func (p program) userCopy(dir string) (path string, ok bool) {
	if path, ok := p.kept(dir); ok {
		return path, true
	}
	path, err := p.keep(dir)
	if err != nil {
		return "", false
	}
	removeSiblings(filepath.Dir(path))
	return path, true
}

// kept returns the program's path below dir and reports whether it is there. It checks only the size, because reading
// the file would take about as long as a command.
func (p program) kept(dir string) (path string, ok bool) {
	path = filepath.Join(dir, p.sum[:16], name)
	st, err := os.Stat(path)
	return path, err == nil && st.Size() == p.size
}

// keep unpacks the program below dir unless an intact copy is there, and returns its path. Other versions stay: the daemon removes
// them once it knows that its cluster does not run one.
func (p program) keep(dir string) (string, error) {
	path, ok := p.kept(dir)
	if ok && p.intact(path) {
		return path, nil
	}

	// Another process that finishes first removes this one's temporary file.
	if err := p.write(path); err != nil && !p.intact(path) {
		return "", err
	}

	removeSiblings(path)
	return path, nil
}

func (p program) intact(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	return p.copyVerified(io.Discard, f) == nil
}

// write unpacks the program to path. The file gets that name only once it is verified and on disk.
func (p program) write(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Stream(path, 0o700, p.unpack)
}

// removeSiblings removes all else in path's directory, ignoring errors. Removing the file of a running program is harmless.
func removeSiblings(path string) {
	dir, keep := filepath.Split(path)
	all, _ := os.ReadDir(dir)
	for _, e := range all {
		if e.Name() != keep {
			_ = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
}
