package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// StackSuffix ends the name of a cgroup that has the cgroups of a stack's containers below it.
const StackSuffix = ".stack"

// StackPath returns the path of a stack's cgroup below a parent.
func StackPath(parent, stack string) string {
	return filepath.Join("/", parent, url.PathEscape(stack)+StackSuffix)
}

// cpuPeriod is the kernel's default period of CPU quotas, in microseconds.
const cpuPeriod = 100_000

// Limits bound a cgroup together with its descendants. Zero means no limit.
type Limits struct {
	Memory   int64 // bytes, including swap
	NanoCPUs int64
	Pids     int64
}

// Quota is a cgroup's CPU time in each period. Both are in microseconds.
type Quota struct{ Time, Period int64 }

// Exceeds reports whether a quota allows more than a limit does. Cgroup v1 refuses such a quota below that limit.
func (q Quota) Exceeds(l Limits) bool {
	return l.NanoCPUs > 0 && float64(q.Time)*cpuPeriod > float64(l.cpuTime())*float64(cmp.Or(q.Period, cpuPeriod))
}

// Within returns the largest quota of the same period that a limit allows. It has no Time if the kernel takes none that is so small.
func (q Quota) Within(l Limits) Quota {
	const minTime = 1000
	if q.Time = l.cpuTime() * cmp.Or(q.Period, cpuPeriod) / cpuPeriod; q.Time < minTime {
		q.Time = 0
	}
	return q
}

func (l Limits) cpuTime() int64 { return l.NanoCPUs / (1e9 / cpuPeriod) }

// Group is one cgroup in all hierarchies.
type Group struct {
	root, path string
	isV2       bool
}

// GroupAt returns the cgroup at a path, which need not exist. root is the mount point of v2, or the directory of v1's hierarchies.
func GroupAt(root, path string) Group {
	_, err := os.Stat(filepath.Join(root, "cgroup.controllers"))
	return Group{root: root, path: path, isV2: err == nil}
}

// file returns the path of a control file, whose name begins with its controller's.
func (g Group) file(name string) string {
	if g.isV2 {
		return filepath.Join(g.root, g.path, name)
	}
	controller, _, _ := strings.Cut(name, ".")
	return filepath.Join(g.root, controller, g.path, name)
}

func (g Group) child(name string) Group {
	g.path = filepath.Join(g.path, name)
	return g
}

// SetLimits replaces the limits. If the processes use more memory than that, some are killed. quotas has the children's own CPU quotas,
// by the children's names. The error is fs.ErrNotExist if a limit lacks its controller, or the cgroup is gone.
func (g Group) SetLimits(l Limits, quotas map[string]Quota) error {
	pids := g.set("pids.max", l.Pids, "max")
	if !g.isV2 {
		return errors.Join(pids, g.setCPUV1(l, quotas), g.setMemoryV1(l.Memory))
	}

	// v2 limits swap by itself, so the sum is bounded only without any.
	swap := "max"
	if l.Memory > 0 {
		swap = "0"
	}
	swapErr := ignoreMissing(g.write("memory.swap.max", swap))
	return errors.Join(pids, g.set("cpu.max", l.cpuTime(), "max"), swapErr, g.set("memory.max", l.Memory, "max"))
}

// set writes a limit, or the word unlimited for 0. Having no limit needs no controller.
func (g Group) set(name string, limit int64, unlimited string) error {
	if limit == 0 {
		return ignoreMissing(g.write(name, unlimited))
	}
	return g.write(name, strconv.FormatInt(limit, 10))
}

// write writes to a control file. The error is fs.ErrNotExist also if the cgroup is removed meanwhile, for which the kernel gives ENODEV.
func (g Group) write(name, text string) error {
	err := write(g.file(name), text)
	if errors.Is(err, syscall.ENODEV) {
		return &fs.PathError{Op: "write", Path: g.file(name), Err: fs.ErrNotExist}
	}
	return err
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// setCPUV1 takes from the children the quotas that exceed the limit, and gives them back when the limit allows them again.
func (g Group) setCPUV1(l Limits, quotas map[string]Quota) error {
	const file = "cpu.cfs_quota_us"
	var errs []error
	for name, quota := range quotas {
		if quota.Exceeds(l) {
			errs = append(errs, g.child(name).set(file, 0, "-1"))
		}
	}
	errs = append(errs, g.set(file, l.cpuTime(), "-1"))
	for name, quota := range quotas {
		if !quota.Exceeds(l) {
			errs = append(errs, ignoreMissing(g.child(name).set(file, quota.Time, "-1")))
		}
	}
	return errors.Join(errs...)
}

const (
	// shrinkTimeout bounds the time in which a v1 cgroup must come down to a lower memory limit.
	shrinkTimeout = 10 * time.Second
	// shrinkPause is the time that a killed process gets to free its memory, and the kernel to write dirty pages.
	shrinkPause = 500 * time.Millisecond
)

// setMemoryV1 sets a memory limit as v2 does, which kills processes until the rest fits. v1 would refuse the limit instead.
func (g Group) setMemoryV1(limit int64) error {
	//nolint:forbidigo // the kernel has no event for memory that comes free
	for end := time.Now().Add(shrinkTimeout); ; time.Sleep(shrinkPause) {
		err := g.writeMemoryV1(limit)
		if !errors.Is(err, syscall.EBUSY) {
			return err
		}
		if time.Now().After(end) {
			return fmt.Errorf("the memory in use does not come down to the limit: %w", err)
		}
		killToFree(Processes(filepath.Dir(g.file("memory.stat"))), g.Memory()-limit, limit)
	}
}

// writeMemoryV1 keeps the limit on memory at or below that on memory and swap together, as the kernel demands.
func (g Group) writeMemoryV1(limit int64) error {
	// The kernel checks the limit with swap first, but newer ones do not count its hits. One page more lets the other limit be hit.
	limitWithSwap := limit
	if limit > 0 {
		limitWithSwap += int64(os.Getpagesize())
	}

	memory := func() error { return g.set("memory.limit_in_bytes", limit, "-1") }
	withSwap := func() error { return ignoreMissing(g.set("memory.memsw.limit_in_bytes", limitWithSwap, "-1")) }
	first, second := memory, withSwap
	if limit == 0 || limit > g.number("memory.limit_in_bytes") {
		first, second = withSwap, memory
	}
	if err := first(); err != nil {
		return err
	}
	return second()
}

// neverKill is the oom_score_adj that exempts a process.
const neverKill = -1000

// killToFree kills processes that have about excess bytes together. It takes them in the order of the kernel's oom_badness, so that
// a database, which has a low oom_score_adj, goes last.
func killToFree(pids []int, excess, limit int64) {
	type victim struct {
		pid                           int
		resident, adjustment, badness int64
	}
	var victims []victim
	for _, pid := range pids {
		resident := procNumber(pid, "statm", 1) * int64(os.Getpagesize())
		if adjustment := procNumber(pid, "oom_score_adj", 0); adjustment != neverKill {
			victims = append(victims, victim{pid: pid, resident: resident, adjustment: adjustment, badness: resident + limit/1000*adjustment})
		}
	}

	slices.SortFunc(victims, func(a, b victim) int { return cmp.Compare(b.badness, a.badness) })
	for _, v := range victims {
		// The kills so far may free swap and tmpfs too, so a better protected process waits for the next call.
		if excess <= 0 || v.adjustment < victims[0].adjustment {
			return
		}
		_ = syscall.Kill(v.pid, syscall.SIGKILL) // it may have exited
		excess -= v.resident
	}
}

// procNumber returns a field of a file in /proc/PID, or 0 if the process has exited.
func procNumber(pid int, file string, field int) int64 {
	text, _ := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), file))
	fields := strings.Fields(string(text))
	if field >= len(fields) {
		return 0
	}
	n, _ := strconv.ParseInt(fields[field], 10, 64) // the kernel writes a number
	return n
}

// Memory returns the bytes in use that only the end of a process would free: neither the page cache nor the kernel's caches.
func (g Group) Memory() int64 {
	if g.isV2 {
		return g.sum("memory.stat", "anon", "shmem") + g.number("memory.swap.current")
	}
	return g.sum("memory.stat", "total_rss", "total_shmem", "total_swap")
}

// Pids returns the number of processes and threads.
func (g Group) Pids() int64 { return g.number("pids.current") }

// PidsLimit returns the cgroup's own limit, or 0.
func (g Group) PidsLimit() int64 { return g.number("pids.max") }

// MemoryLimit returns the cgroup's own limit in bytes, or 0.
func (g Group) MemoryLimit() int64 {
	if g.isV2 {
		return g.number("memory.max")
	}
	if limit := g.number("memory.limit_in_bytes"); limit < math.MaxInt64/2 { // no limit reads as the largest number of pages
		return limit
	}
	return 0
}

// MemoryLimitHits counts how often the cgroup has run into its own memory limit. v1 also counts the times at which it was enough to drop
// some of the page cache.
func (g Group) MemoryLimitHits() int64 {
	if g.isV2 {
		return g.sum("memory.events.local", "oom")
	}
	return g.number("memory.failcnt") + g.number("memory.memsw.failcnt")
}

// number returns the number in a file, or 0 if the file is missing or says "max".
func (g Group) number(name string) int64 {
	text, _ := os.ReadFile(g.file(name))
	n, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return n
}

// sum adds up some of the lines "KEY NUMBER" of a file. A missing file has none.
func (g Group) sum(name string, keys ...string) (sum int64) {
	text, _ := os.ReadFile(g.file(name))
	for line := range strings.Lines(string(text)) {
		if key, value, _ := strings.Cut(strings.TrimSpace(line), " "); slices.Contains(keys, key) {
			n, _ := strconv.ParseInt(value, 10, 64) // the kernel writes a number
			sum += n
		}
	}
	return sum
}
