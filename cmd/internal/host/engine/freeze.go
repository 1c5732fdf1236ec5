package engine

import (
	"context"
	"fmt"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/runtime/cgroup"
)

// Freeze calls fn while some containers do not run, and returns for how long they were frozen. It is cgroup.Frozen with that limit.
// Unlike a pause, it shows nowhere: commands and health checks wait for it. The IDs must be sorted, which is the order of locks.
func (lc *Lifecycle) Freeze(
	ctx context.Context, ids []string, limit time.Duration, fn func(context.Context) error,
) (time.Duration, error) {
	var dirs []string
	for _, id := range ids {
		c, err := lc.containers.Find(id)
		if err != nil {
			continue // it has been removed
		}

		c.Op.Lock()
		defer c.Op.Unlock()
		if c.Status().State != mobycontainer.StateRunning {
			continue
		}

		task := c.Task()
		if task == nil || task.Freezer() == "" {
			return 0, fmt.Errorf("container %s cannot be frozen: its cgroup has no freezer", c.Spec().Name)
		}
		defer c.Freeze.Begin()()
		dirs = append(dirs, task.Freezer())
	}

	if len(dirs) == 0 {
		return 0, fn(ctx)
	}
	return cgroup.Frozen(ctx, dirs, limit, fn)
}
