package daemon

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// whileHost runs the tasks' agent whenever this machine is the member whose disk it has. On a copy it stops the replicas.
func (d *daemon) whileHost(ctx context.Context, runAgent func(context.Context) error) error {
	for ctx.Err() == nil {
		standing := d.cluster.View.Standing()
		term, end := context.WithCancel(ctx)
		go func() {
			defer end()
			for d.cluster.View.Standing() == standing {
				select {
				case <-d.stood:
				case <-term.Done():
					return
				}
			}
		}()

		switch standing {
		case machine.Host:
			if err := runAgent(term); term.Err() == nil {
				end()
				return err
			}
		case machine.Copy:
			d.stopReplicas(term)
		}
		<-term.Done()
	}
	return nil
}

func (d *daemon) stopReplicas(ctx context.Context) {
	replicas := slices.DeleteFunc(d.host.Containers.All(), func(c *inventory.Container) bool {
		return !c.Status().Running() || !object.IsTaskContainer(c.Spec().Name, c.Spec().Config.Labels)
	})
	if err := d.host.Engine.Lifecycle.StopAll(ctx, replicas); err != nil && ctx.Err() == nil {
		d.log.Error("stop the replicas on this copy of a host", "err", err)
	}
}

// barPlugins keeps a copy from network plugins. Their stores are shared with the original, whose addresses it would give back.
func (d *daemon) barPlugins() error {
	if s := d.cluster.View.Standing(); s != machine.Host {
		return apierror.Unavailable("%s", s.Explain(d.cluster.View.Self().Name))
	}
	return nil
}
