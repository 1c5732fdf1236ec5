package transfer_test

import (
	"errors"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// The simulated leader does not run FollowData, like a real one that has not got round to it yet.
func TestPinHasFollowedWhenTheCommandReturns(t *testing.T) {
	const from, to = "host01", "host02"
	for name, takeDataAway := range map[string]func(d *daemon) error{
		"move": func(d *daemon) error {
			return d.mover.VolumeMove(d.ctx, api.VolumeMoveRequest{Volumes: []string{"data"}, To: to}, d)
		},
		"restore": func(d *daemon) error {
			return errors.Join(
				d.copies.VolumeCopy(d.ctx, api.VolumeCopyRequest{Volume: "data"}, d),
				d.copies.VolumeRestore(d.ctx, api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: "data"}, To: to}, d),
			)
		},
		"bind": func(d *daemon) error {
			_, err := d.control.ServiceBind(d.ctx, "shop_db", api.BindRequest{Node: to, Empty: true})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWalk(t, 1, func(w *walk) {
				w.addHost()
				w.addHost()
				w.pass(time.Second)
				d := w.leader()
				for version := range 2 {
					req, err := w.request(composeFile{project: "shop", service: "db", program: "postgres", version: version}, withPrune)
					w.succeed(err)
					req.Spec.Services[0].Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: volumebinding.PinTo(from)}
					_, err = d.submit("shop", req)
					w.succeed(err)
				}
				w.pass(time.Minute)

				w.succeed(takeDataAway(d))
				plan, err := d.stacks.StackDeploy(d.ctx, "shop", api.StackDeploy{To: 1, DryRun: true})
				if err != nil || len(plan.Refusals) > 0 {
					w.t.Errorf("the rollback is refused: %q, %v", plan.Refusals, err)
				}
				if pinned := volumebinding.PinnedHost(w.servicesOf("shop")[0].Spec); pinned != to {
					w.t.Errorf("the service is pinned to %q", pinned)
				}
			})
		})
	}
}
