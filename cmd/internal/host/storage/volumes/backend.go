package volumes

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"
	mobyvolume "github.com/moby/moby/api/types/volume"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/volume"
)

// Commands implements the API's volume commands: docker's own, export and import.
type Commands struct {
	log       *slog.Logger
	events    *eventlog.Feed
	needs     Needs
	local     *volume.Local
	table     *table
	storage   *Storage
	lifecycle *Lifecycle
	mounter   *Mounter
	arrivals  *Arrivals
	readings  *Readings
}

// VolumeCreate creates a volume. As in docker, it returns an existing volume of that name.
func (c *Commands) VolumeCreate(_ context.Context, req mobyvolume.CreateRequest) (mobyvolume.Volume, error) {
	if req.ClusterVolumeSpec != nil {
		return mobyvolume.Volume{}, apierror.Unsupported("minictl does not support cluster volumes; a volume belongs to one host")
	}

	want := volume.New(req.Name, req.Labels, req.DriverOpts)
	if want.Name == "" {
		want.Name, want.Labels = state.NewID(), anonymousLabels(want.Labels)
	}
	if req.Driver != "" && req.Driver != volume.Driver {
		return mobyvolume.Volume{}, apierror.NotFound("create %s: error looking up volume plugin %s: plugin %q not found",
			want.Name, req.Driver, req.Driver)
	}
	if err := Check(want.Name, want.Options); err != nil {
		return mobyvolume.Volume{}, err
	}

	e, _, err := c.lifecycle.obtain(want, "")
	if err != nil {
		return mobyvolume.Volume{}, err
	}
	return c.view(e), nil
}

// Check validates a volume's name and options.
func Check(name string, options map[string]string) error {
	if err := volume.CheckName(name); err != nil {
		return err
	}
	if err := volume.CheckOptions(options); err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	return nil
}

func anonymousLabels(more map[string]string) map[string]string {
	out := map[string]string{volume.AnonymousLabel: ""}
	maps.Copy(out, more)
	return out
}

// view returns the volume in docker's form.
func (c *Commands) view(e *entry) mobyvolume.Volume {
	r := e.record()
	view := mobyvolume.Volume{
		Name: e.Name, Driver: volume.Driver, Mountpoint: c.local.Path(e.Name),
		CreatedAt: r.Created.Format(time.RFC3339), Labels: r.APILabels(), Options: r.Options, Scope: "local",
	}
	if r.MovedTo != "" {
		view.Status = map[string]any{api.VolumeMovedTo: r.MovedTo}
	}
	if r.Superseded {
		view.Status[api.VolumeSuperseded] = true
	}
	if r.Reflinks {
		status := map[string]any{api.VolumeReflinks: true}
		maps.Copy(status, view.Status)
		view.Status = status
	}
	return view
}

// VolumeInspect returns a volume by its exact name.
func (c *Commands) VolumeInspect(_ context.Context, name string) (mobyvolume.Volume, error) {
	e := c.table.find(name)
	if e == nil {
		return mobyvolume.Volume{}, notFound(name)
	}
	return c.view(e), nil
}

// VolumeList lists the volumes that match f.
func (c *Commands) VolumeList(_ context.Context, f filters.Set) ([]mobyvolume.Volume, error) {
	if err := f.Only("name", "driver", "label", "dangling"); err != nil {
		return nil, err
	}
	dangling, err := f.Bool("dangling")
	if err != nil {
		return nil, err
	}

	out := []mobyvolume.Volume{}
	for _, e := range c.table.all() {
		if f.Labels("label", e.record().APILabels()) &&
			f.Is("driver", volume.Driver) &&
			f.Named("name", e.Name) &&
			(dangling == nil || *dangling == (len(c.table.usersOf(e)) == 0)) {
			out = append(out, c.view(e))
		}
	}
	return out, nil
}

// VolumeUsage lists all volumes with their disk usage, or -1 where that is unknown.
func (c *Commands) VolumeUsage(context.Context) ([]mobyvolume.Volume, error) {
	out := []mobyvolume.Volume{}
	for _, e := range c.table.all() {
		view := c.view(e)
		size, err := c.storage.usage(e)
		if err != nil {
			c.log.Warn("measure a volume", "volume", e.Name, "err", err)
			size = -1 // unknown
		}
		view.UsageData = &mobyvolume.UsageData{RefCount: int64(len(c.table.usersOf(e))), Size: size}
		out = append(out, view)
	}
	return out, nil
}

// VolumeRemove deletes a volume and its contents, unless a container or a service uses it. With force, a missing volume is not an error.
func (c *Commands) VolumeRemove(ctx context.Context, name string, force bool) error {
	e := c.table.find(name)
	if e == nil {
		if force {
			return nil
		}
		return notFound(name)
	}

	if err := c.lifecycle.releaseLeftover(ctx, e); err != nil {
		return err
	}

	// Check before locking, so that the error does not wait for a running copy.
	if users := c.table.usersOf(e); len(users) > 0 {
		return inUse(name, users)
	}

	// A stopped service or a job may have no container. The answer may take a while, so no lock is held.
	checked := e.record()
	if !checked.Anonymous() && checked.MovedTo == "" {
		if err := c.needs.CheckUnbound(ctx, checked.Instance()); err != nil {
			return err
		}
	}
	if !checked.Anonymous() {
		if err := c.needs.CheckUnprotected(ctx, name, checked.Labels[api.LabelStack]); err != nil {
			return err
		}
	}

	c.table.endYieldingReadings(ctx, e)
	e.op.Lock()
	defer e.op.Unlock()
	if now := e.record(); now.Identity() != checked.Identity() || now.MovedTo != checked.MovedTo {
		return apierror.Conflict("remove %s: the volume was moved or restored meanwhile", name)
	}
	return c.lifecycle.remove(e)
}

// VolumePrune removes unused anonymous volumes, or all unused volumes with the filter all. It spares those that are needed.
func (c *Commands) VolumePrune(ctx context.Context, f filters.Set) (mobyvolume.PruneReport, error) {
	r := mobyvolume.PruneReport{VolumesDeleted: []string{}}
	if err := f.Only("all", "label", "label!"); err != nil {
		return r, err
	}
	all, err := f.BoolOr("all", false)
	if err != nil {
		return r, err
	}

	var outcomes []*pruneOutcome
	g, untilFailure := errgroup.WithContext(ctx) // a removal that has begun is not cancelled by another's failure
	g.SetLimit(concurrentPrunes)
	for _, e := range c.table.all() {
		if untilFailure.Err() != nil {
			break
		}
		if !all && !e.record().Anonymous() || !f.Prunes(e.record().APILabels()) || len(c.table.usersOf(e)) > 0 {
			continue
		}

		outcome := &pruneOutcome{name: e.Name}
		outcomes = append(outcomes, outcome)
		g.Go(func() error {
			outcome.size, outcome.isRemoved, outcome.err = c.pruneOne(ctx, e)
			return outcome.err
		})
	}
	_ = g.Wait() // the error is the first volume's, not the quickest one's

	for _, outcome := range outcomes {
		err = cmp.Or(err, outcome.err)
		if outcome.isRemoved {
			r.VolumesDeleted = append(r.VolumesDeleted, outcome.name)
			r.SpaceReclaimed += uint64(max(outcome.size, 0))
		}
	}
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return r, err
	}

	c.events.Pruned(events.VolumeEventType, r.SpaceReclaimed)
	return r, nil
}

// concurrentPrunes is how many volumes a prune removes at once, so that they share their syncs.
const concurrentPrunes = 16

// pruneOutcome is what a prune has done with one volume.
type pruneOutcome struct {
	name      string
	size      int64
	isRemoved bool
	err       error
}

// pruneOne removes a volume unless it is needed, and returns its size.
func (c *Commands) pruneOne(ctx context.Context, e *entry) (size int64, isRemoved bool, err error) {
	size, err = c.storage.usage(e)
	if err != nil {
		c.log.Warn("measure a volume", "volume", e.Name, "err", err)
	}
	if needed, err := c.needed(ctx, e); err != nil || needed {
		return 0, false, err
	}

	err = c.VolumeRemove(ctx, e.Name, true)
	if errdefs.IsConflict(err) || fstimeout.Is(err) {
		return 0, false, nil // a container started using it, its stack is protected, or it has to wait for the next prune
	}
	return size, err == nil, err
}

// needed reports whether a volume must stay unless a user names it. Containers, moves and exports keep it even then; see condemn.
func (c *Commands) needed(ctx context.Context, e *entry) (bool, error) {
	if e.record().MovedTo != "" { // the last copy, if its new host is lost
		return true, nil
	}
	if e.record().Manifest.Filling != nil { // it stands for a folder of a project
		return true, nil
	}
	return c.needs.Volume(ctx, e.record().Instance())
}
