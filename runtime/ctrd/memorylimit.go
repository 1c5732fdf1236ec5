package ctrd

import (
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/cgroup"
)

// hitWindow is for how long a hit of a memory limit explains a kill. It must exceed the time between two calls of Task.OOMKills.
const hitWindow = time.Minute

// limitHits remembers when a cgroup was last seen to run into its memory limit. The kernel does not say which limit has caused a kill,
// and its counter may have risen weeks ago.
type limitHits struct {
	mu    sync.Mutex
	count int64
	last  time.Time
}

// observe takes the counter's present value, and reports whether it has risen lately.
func (h *limitHits) observe(count int64, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if count > h.count {
		h.last = now
	}
	h.count = count
	return now.Sub(h.last) < hitWindow
}

// Cgroup returns the path of the task's cgroup.
func (t *Task) Cgroup() string { return t.cgroup }

// stackCgroup returns the parent of the task's cgroup, if that is a stack's.
func (t *Task) stackCgroup() (cgroup.Group, bool) {
	parent := filepath.Dir(t.cgroup)
	if !strings.HasSuffix(parent, cgroup.StackSuffix) {
		return cgroup.Group{}, false
	}
	return cgroup.GroupAt(cgroupRoot, parent), true
}

// StackLimitReached returns the memory limit of the task's stack if that explains a kill at this time, and otherwise 0.
func (t *Task) StackLimitReached() int64 {
	stack, isInStack := t.stackCgroup()
	if !isInStack {
		return 0
	}

	now := time.Now()
	hasHitOwn := t.ownHits.observe(cgroup.GroupAt(cgroupRoot, t.cgroup).MemoryLimitHits(), now)
	if hasHitStack := t.stackHits.observe(stack.MemoryLimitHits(), now); !hasHitStack || hasHitOwn {
		return 0
	}
	return stack.MemoryLimit()
}
