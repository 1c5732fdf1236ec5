package engine

import (
	"context"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// lateEnd is what a task may take to end on top of its grace.
const lateEnd = 5 * time.Second

// leftByServices refuses the removal of a network that services are on, or waits until their last tasks have left it. The
// condition that it gives holds as long as no service has come.
func (e *Engine) leftByServices(ctx context.Context, n *catalog.Network) (store.Cond, error) {
	names, _, err := store.Get(ctx, e.cl.Store(), object.KeyNames, true)
	if err == nil {
		err = leave(ctx, e.cl.Store(), n.ID)
	}
	if errdefs.IsInvalidArgument(err) { // a refusal, in docker's words
		return store.Cond{}, err
	}
	if err != nil {
		return store.Cond{}, e.undecided("remove network "+n.Name, err)
	}
	return store.Cond{Key: object.KeyNames, Rev: names.Rev}, nil
}

// leave returns when no task is on a network any more. Tasks that have been told to end are waited for: docker stack rm goes
// on from the services to their networks at once.
func leave(ctx context.Context, s store.Store, network string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	ending, err := usersOf(ctx, s, network, true)
	if ending == nil || err != nil {
		return err
	}

	changes, err := s.Watch(ctx, object.PrefixTasks)
	if err != nil {
		return err
	}

	limit := time.After(ending.Grace() + lateEnd)
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-limit:
			return keptBy(network, "task", ending.ID)
		case _, open := <-changes:
			if !open {
				return store.ErrClosed
			}
		}
		if ending, err = usersOf(ctx, s, network, false); ending == nil || err != nil {
			return err
		}
	}
}

// usersOf refuses a network that a service or a task needs, and else gives a task on it that has yet to end; nil: there is none.
func usersOf(ctx context.Context, s store.Store, network string, fresh bool) (ending *object.Task, err error) {
	on := func(t *swarm.TaskSpec) bool {
		return slices.ContainsFunc(t.Networks, func(a swarm.NetworkAttachmentConfig) bool { return a.Target == network })
	}

	services, err := object.Services(ctx, s, fresh)
	if err != nil {
		return nil, err
	}

	there := map[string]bool{}
	for _, v := range services {
		there[v.ID] = true
		if on(&v.Spec.TaskTemplate) {
			return nil, keptBy(network, "service", v.ID)
		}
	}

	tasks, err := object.Tasks(ctx, s, fresh)
	if err != nil {
		return nil, err
	}

	for _, t := range tasks {
		switch {
		case !on(&t.Spec) || t.Ended():
		case t.Wanted() && there[t.Service]:
			return nil, keptBy(network, "task", t.ID)
		default:
			ending = t
		}
	}
	return ending, nil
}

// hasServices tells, as far as this host knows, whether services or their tasks are on a network.
func (e *Engine) hasServices(ctx context.Context, n *catalog.Network) bool {
	if !n.Global() {
		return false
	}
	ending, err := usersOf(ctx, e.cl.Store(), n.ID, false)
	return ending != nil || err != nil
}

func keptBy(network, noun, id string) error {
	return apierror.Invalid("rpc error: code = FailedPrecondition desc = network %s is in use by %s %s", network, noun, id)
}
