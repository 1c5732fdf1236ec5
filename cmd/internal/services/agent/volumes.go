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

// tellVolumes keeps the cluster informed of which named volumes lie here: a task that has written to one comes back to it.
func (a *Agent) tellVolumes(ctx context.Context) {
	news, err := a.cfg.Containers.Events(ctx, "", "", filters.Set{"type": {string(events.VolumeEventType): true}})
	if err != nil {
		return // ctx is over
	}

	told := []string{}
	again := time.NewTimer(0)
	defer again.Stop()

	for {
		select {
		case _, open := <-news:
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
		if slices.Equal(here, told) {
			continue
		}

		op, err := object.Put(object.KeyVolumes+a.cfg.Node(), here)
		if err == nil {
			_, err = a.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{op}})
		}
		if err != nil {
			again.Reset(reportAgain)
			continue
		}
		told = here
	}
}

// anonymous is the form of names that nobody chose.
var anonymous = regexp.MustCompile(`^[0-9a-f]{64}$`)

// named are the names of the volumes whose content is on this host and will be looked for again.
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

// volumeLocal is the driver of volumes that are folders of the host.
const volumeLocal = "local"
