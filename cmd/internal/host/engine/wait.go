package engine

import (
	"context"

	mobycontainer "github.com/moby/moby/api/types/container"
)

// ContainerWait registers a wait before it returns, so that a following start cannot be missed.
func (lc *Lifecycle) ContainerWait(
	ctx context.Context, ref string, condition mobycontainer.WaitCondition,
) (<-chan mobycontainer.WaitResponse, error) {
	c, err := lc.containers.Find(ref)
	if err != nil {
		return nil, err
	}
	if condition == "" {
		condition = mobycontainer.WaitConditionNotRunning
	}
	return c.Wait(ctx, condition), nil
}
