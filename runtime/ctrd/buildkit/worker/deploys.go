package worker

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	controlapi "github.com/moby/buildkit/api/services/control"
	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/util/bklog"
	"google.golang.org/grpc"

	"github.com/minictl/minictl/runtime/image"
)

// buildsCached is how many of a deployed image's builds keep their cache. It equals the number of releases that a stack keeps.
const buildsCached = 10

// deploys keeps the cache from growing with each deploy, which BuildKit's own limits would allow up to 100 GB.
type deploys struct {
	w  *hostWorker
	mu sync.Mutex // of the file
}

// deployed is one build of a deploy. A record does not name its build, so it belongs to the one during which it was created.
type deployed struct {
	Repository string
	From, To   time.Time
}

func (b deployed) made(r *client.UsageInfo) bool {
	return !r.CreatedAt.Before(b.From) && !r.CreatedAt.After(b.To)
}

// intercept tidies the cache after each build of a deploy, also after one that has failed.
func (d *deploys) intercept(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	solve, _ := req.(*controlapi.SolveRequest)
	if len(solve.GetExporters()) != 1 || !image.IsPending(solve.Exporters[0].Attrs["name"]) {
		return next(ctx, req)
	}

	b := deployed{Repository: image.Repository(solve.Exporters[0].Attrs["name"]), From: time.Now()}
	res, err := next(ctx, req)
	b.To = time.Now()

	go func() {
		if err := d.tidy(context.WithoutCancel(ctx), b); err != nil {
			bklog.G(ctx).WithError(err).Warn("cannot delete the cache of earlier deploys")
		}
	}()
	return res, err
}

func (d *deploys) tidy(ctx context.Context, latest deployed) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	var builds []deployed
	file := filepath.Join(d.w.cfg.Databases(), "deploys.json")
	if text, err := os.ReadFile(file); err == nil {
		_ = json.Unmarshal(text, &builds) // BuildKit's limits are left for what a damaged file has listed
	}

	records, err := d.w.DiskUsage(ctx, client.DiskUsageInfo{})
	if err != nil {
		return err
	}
	builds, stale := outdated(append(builds, latest), records)

	text, err := json.Marshal(builds)
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil || len(stale) == 0 {
		return err
	}

	// A layer that others lie on stays, and is tried again next time.
	prune := client.PruneInfo{All: true}
	for _, id := range stale {
		prune.Filter = append(prune.Filter, "id=="+id)
	}
	return d.w.Prune(ctx, nil, prune)
}

// outdated returns the records that earlier builds of the latest build's image have made, and that nothing has used during its last
// ones. It also returns the builds that still matter.
func outdated(builds []deployed, records []*client.UsageInfo) (left []deployed, stale []string) {
	var count int
	var since time.Time
	for _, b := range slices.Backward(builds) {
		if b.Repository != builds[len(builds)-1].Repository {
			left = append(left, b)
			continue
		}
		count++
		if count <= buildsCached {
			left, since = append(left, b), b.From
			continue
		}

		if slices.ContainsFunc(records, b.made) {
			left = append(left, b)
		}
		for _, r := range records {
			if b.made(r) && r.RecordType != client.UsageRecordTypeCacheMount && (r.LastUsedAt == nil || r.LastUsedAt.Before(since)) {
				stale = append(stale, r.ID)
			}
		}
	}

	slices.Reverse(left)
	return left, stale
}
