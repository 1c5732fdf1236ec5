package ctrd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// removeOldShims deletes the shims and launchers of other releases from dir, unless a container still needs them: containerd runs
// a container's own shim once more to clean up after it.
func (r *Runtime) removeOldShims(dir string) {
	entries, _ := os.ReadDir(dir) // the next start tries again
	var inUse map[string]bool
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		shim := strings.TrimSuffix(path, ".sh")
		if path == r.shim || path == r.launcher {
			continue
		}

		if inUse == nil {
			inUse = r.shimsInUse()
		}
		if !inUse[shim] {
			_ = os.Remove(path)
		}
	}
}

// shimsInUse returns the paths of the shims that run, or that a task's bundle names.
func (r *Runtime) shimsInUse() map[string]bool {
	records, _ := filepath.Glob(filepath.Join(r.cfg.State, "*", Namespace, "*", "shim-binary-path"))
	for pid := range r.shims() { // an external containerd keeps its bundles elsewhere
		records = append(records, fmt.Sprintf("/proc/%d/cmdline", pid))
	}

	inUse := map[string]bool{}
	for _, record := range records {
		text, _ := os.ReadFile(record) // the task may have just ended
		program, _, _ := strings.Cut(string(text), "\x00")
		inUse[strings.TrimSuffix(program, ".sh")] = true
	}
	return inUse
}
