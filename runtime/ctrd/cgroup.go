package ctrd

import (
	"bufio"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/wait"
)

// cgroupRoot is the mount point of cgroup v2, or the directory of the v1 hierarchies.
const cgroupRoot = "/sys/fs/cgroup"

// cgroups removes the parents of containers' cgroups, which runc creates but never removes.
type cgroups struct {
	mu   sync.Mutex
	made map[string]bool // parents that did not exist before we used them
}

// holdParents stops all daemons on this machine from removing parent cgroups until done is called. Hold it while runc
// creates the cgroup at path, or the parent could vanish before the child exists.
func (c *cgroups) holdParents(path string) (done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range parents(path) {
		if len(cgroupDirs(p)) > 0 {
			continue
		}
		if c.made == nil {
			c.made = map[string]bool{}
		}
		c.made[p] = true
	}
	return flockRoot(syscall.LOCK_SH)
}

// prune removes the empty parents of path that are at or below own, the daemon's configured parent cgroup, that are a
// stack's, or that were created for one of our containers. Parents created by the user stay. It returns false if it could not
// try because a container is starting.
func (c *cgroups) prune(path, own string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	unlock := flockRoot(syscall.LOCK_EX | syscall.LOCK_NB)
	if unlock == nil {
		return false
	}
	defer unlock()

	own = filepath.Clean("/" + own)
	for _, p := range parents(path) {
		isOurs := c.made[p] || p == own || strings.HasPrefix(p, own+"/") || strings.HasSuffix(p, cgroup.StackSuffix)
		if !isOurs {
			return true
		}
		for _, d := range cgroupDirs(p) {
			// Usually EBUSY: other containers still use the parent.
			if err := syscall.Rmdir(d); err != nil && !errors.Is(err, syscall.ENOENT) {
				return true
			}
		}
		delete(c.made, p)
	}
	return true
}

// pruneCgroups prunes the parents of path, retrying in the background for up to ten seconds while a starting container
// holds the lock of holdParents.
func (r *Runtime) pruneCgroups(path string) {
	if r.cgroups.prune(path, r.cfg.CgroupParent) {
		return
	}

	r.waits.Go(func() {
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
			if !wait.Sleep(r.life, 20*time.Millisecond) || r.cgroups.prune(path, r.cfg.CgroupParent) {
				return
			}
		}
	})
}

// flockRoot locks cgroupRoot, which all daemons of a machine share regardless of their namespaces. It returns nil if
// how has LOCK_NB and the lock is taken. Other failures are ignored.
func flockRoot(how int) (unlock func()) {
	f, err := os.Open(cgroupRoot)
	if err != nil {
		return func() {}
	}

	for {
		err = syscall.Flock(int(f.Fd()), how)
		if !errors.Is(err, syscall.EINTR) {
			break
		}
	}
	if errors.Is(err, syscall.EWOULDBLOCK) {
		f.Close()
		return nil
	}
	return func() { f.Close() }
}

// parents returns the ancestors of an absolute cgroup path, nearest first, without the root. It returns nil for
// relative and systemd ("slice:prefix:name") paths.
func parents(path string) []string {
	if !strings.HasPrefix(path, "/") {
		return nil
	}
	var out []string
	for p := filepath.Dir(filepath.Clean(path)); p != "/"; p = filepath.Dir(p) {
		out = append(out, p)
	}
	return out
}

// cgroupDirs returns the directories of a cgroup in all hierarchies. A glob would list every container's cgroup in each.
func cgroupDirs(path string) (out []string) {
	hierarchies := []string{cgroupRoot}
	if !exists(filepath.Join(cgroupRoot, "cgroup.controllers")) {
		hierarchies, _ = filepath.Glob(filepath.Join(cgroupRoot, "*")) // the pattern is valid
	}

	for _, h := range hierarchies {
		if d := filepath.Join(h, path); exists(d) {
			out = append(out, d)
		}
	}
	return out
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// OOMKills returns how many of the container's processes the kernel has killed for lack of memory. The cgroup exists until
// the task is deleted, so this works after the exit.
func (t *Task) OOMKills() int {
	path := t.cgroup
	if !strings.HasPrefix(path, "/") {
		return 0
	}
	t.StackLimitReached() // regular looks tell old hits of the limits from new ones

	for _, file := range []string{
		filepath.Join(cgroupRoot, "memory", path, "memory.oom_control"), // v1, since Linux 4.13
		filepath.Join(cgroupRoot, path, "memory.events"),                // v2
		filepath.Join(cgroupRoot, "unified", path, "memory.events"),     // v2 mounted beside v1
	} {
		if b, err := os.ReadFile(file); err == nil {
			return parseOOMKills(b)
		}
	}
	return 0
}

// parseOOMKills returns the N of the line "oom_kill N" in b, or 0.
func parseOOMKills(b []byte) int {
	for sc := bufio.NewScanner(bytes.NewReader(b)); sc.Scan(); {
		if text, ok := strings.CutPrefix(sc.Text(), "oom_kill "); ok {
			count, _ := strconv.Atoi(text) // the kernel writes a number
			return count
		}
	}
	return 0
}

// Freezer returns the directory of the task's cgroup for cgroup.Frozen, or "" if it has none.
func (t *Task) Freezer() string {
	if !strings.HasPrefix(t.cgroup, "/") {
		return ""
	}
	return cgroup.FreezerOf(cgroupDirs(t.cgroup))
}
