package shim

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/log"
)

// cgroupRoot is where every hierarchy is mounted.
const cgroupRoot = "/sys/fs/cgroup"

// expectMove speeds up runc's imminent move of a process into the container's cgroup.
//
// The first cgroup migration after a pause waits about 10 ms for an RCU grace period; those right after it do not (see
// favordynmods in the kernel's admin-guide/cgroup-v2.rst). A no-op migration of the shim takes that wait in parallel
// with runc's start-up. Failure only costs time.
func expectMove(ctx context.Context) {
	procs, err := ownProcs()
	if err == nil {
		err = stay(procs)
	}
	if err != nil {
		log.G(ctx).WithError(err).Debug("the next move between cgroups has to wait")
	}
}

// stay moves this process into the cgroup that it is in already. Only the first write waits. The second one extends the
// time during which other migrations need not wait.
func stay(procs string) error {
	for range 2 {
		if err := os.WriteFile(procs, []byte("0"), 0); err != nil { // 0 is the writer itself
			return err
		}
	}
	return nil
}

// ownProcs returns the cgroup.procs file of this process. Any hierarchy will do, since they share the migration lock.
func ownProcs() (string, error) {
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	self := []byte(strconv.Itoa(os.Getpid()))
	for _, file := range procsFiles(string(text)) {
		// Check the membership: the path may name a different cgroup under this mount.
		list, err := os.ReadFile(file)
		if err == nil && slices.ContainsFunc(bytes.Fields(list), func(pid []byte) bool { return bytes.Equal(pid, self) }) {
			return file, nil
		}
	}
	return "", fmt.Errorf("find the own cgroup below %s: %w", cgroupRoot, fs.ErrNotExist)
}

// cgroupsOf returns the candidate cgroup directories of a container's main process. Call it right after creation, since
// the process may move to a child cgroup later. Hierarchies in which it shares the shim's cgroup are left out.
func cgroupsOf(pid int) (dirs []string) {
	own, err := os.ReadFile("/proc/self/cgroup")
	its, err2 := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cgroup")
	if err != nil || err2 != nil {
		return nil
	}

	shared := procsFiles(string(own))
	for _, file := range procsFiles(string(its)) {
		if !slices.Contains(shared, file) {
			dirs = append(dirs, path.Dir(file))
		}
	}
	return dirs
}

// procsFiles returns the candidate cgroup.procs files for the lines of /proc/PID/cgroup. A line is
// "hierarchy:controllers:path", or "0::path" for v2 (cgroups(7)).
func procsFiles(lines string) []string {
	var out []string
	for line := range strings.Lines(lines) {
		f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(f) != 3 || !path.IsAbs(f[2]) || strings.HasPrefix(f[2], "/..") {
			continue // of another cgroup namespace
		}
		mounts := []string{strings.TrimPrefix(f[1], "name=")}
		if f[1] == "" { // v2 is mounted at the root, or at "unified" on a host that also has v1
			mounts = []string{"", "unified"}
		}
		for _, m := range mounts {
			out = append(out, path.Join(cgroupRoot, m, f[2], "cgroup.procs"))
		}
	}
	return out
}
