package agent

import (
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/filters"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Volumes lists this host's volumes.
type Volumes interface {
	VolumeList(ctx context.Context, f api.Filters) ([]volume.Volume, error)
}

// reportVolumes keeps this host's named volumes in the store, so that tasks are scheduled where their data is.
func (a *Agent) reportVolumes(ctx context.Context) {
	volumeEvents, err := a.cfg.Containers.Events(ctx, "", "", filters.Set{"type": {string(events.VolumeEventType): true}})
	if err != nil {
		return // ctx is over
	}

	reported := []string{}
	again := time.NewTimer(0)
	defer again.Stop()

	for {
		select {
		case _, open := <-volumeEvents:
			if !open {
				return
			}
		case <-again.C:
		case <-ctx.Done():
			return
		}

		all, err := a.cfg.Volumes.VolumeList(ctx, nil)
		if err != nil {
			a.log.Warn("list volumes", "err", err)
			continue
		}

		here := named(all)
		if slices.Equal(here, reported) {
			continue
		}

		op, err := object.Put(object.KeyVolumes+a.cfg.Node(), here)
		if err == nil {
			_, err = a.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{op}})
		}
		if err != nil {
			again.Reset(reportRetry)
			continue
		}
		reported = here
	}
}

// anonymous matches generated volume names.
var anonymous = regexp.MustCompile(`^[0-9a-f]{64}$`)

// named returns the sorted names of the non-anonymous volumes that store their data on this host.
func named(all []volume.Volume) []string {
	out := []string{}
	for _, v := range all {
		if v.Driver == volumeLocal && v.Options["device"] == "" && !anonymous.MatchString(v.Name) {
			out = append(out, v.Name)
		}
	}
	slices.Sort(out)
	return out
}

// volumeLocal is the name of the local volume driver.
const volumeLocal = "local"
