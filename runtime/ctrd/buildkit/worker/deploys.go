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

// buildsCached is how many of a deployed image's builds keep their cache. It equals the number of releases (deployed
// versions) that a stack keeps.
const buildsCached = 10

// deploys keeps the cache from growing with each deploy of a stack, which BuildKit's own limits would allow up to 100
// GB.
type deploys struct {
	w  *hostWorker
	mu sync.Mutex // guards deploys.json
}

// deployed is one build of a deploy. Cache records do not name their build, so they are matched by creation time.
type deployed struct {
	Repository string
	From, To   time.Time
}

// made reports whether the cache record was created while the build ran.
func (b deployed) made(r *client.UsageInfo) bool {
	return !r.CreatedAt.Before(b.From) && !r.CreatedAt.After(b.To)
}

// intercept tidies the cache after each build of a deploy, also after one that has failed.
func (d *deploys) intercept(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	solve, _ := req.(*controlapi.SolveRequest)
	// A deploy's build is recognized by the temporary tag, ":minictl-pending-...", that it gives its image.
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

// tidy adds a build to deploys.json, and prunes the outdated cache records of the same repository.
func (d *deploys) tidy(ctx context.Context, latest deployed) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	var builds []deployed
	file := filepath.Join(d.w.cfg.Databases(), "deploys.json")
	if text, err := os.ReadFile(file); err == nil {
		_ = json.Unmarshal(text, &builds) // if the file is damaged, BuildKit's own limits still apply
	}

	records, err := d.w.Worker.DiskUsage(ctx, client.DiskUsageInfo{})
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

	// BuildKit keeps a layer that is the parent of other layers. The next call tries that layer again.
	prune := client.PruneInfo{All: true}
	for _, id := range stale {
		prune.Filter = append(prune.Filter, "id=="+id)
	}
	return d.w.Prune(ctx, nil, prune)
}

// outdated returns the builds to keep in the list, and the IDs of stale cache records. A record is stale if an older
// build of the latest build's repository created it, and nothing has used it since the oldest of that repository's last
// buildsCached builds began. Cache mounts are never stale.
//
// Builds run concurrently, so a record may stem from any of several. It must then be stale for each of them.
func outdated(builds []deployed, records []*client.UsageInfo) (left []deployed, stale []string) {
	count := map[string]int{}
	since := map[string]time.Time{} // when the oldest of a repository's last builds began
	isOld := make([]bool, len(builds))
	for i, b := range slices.Backward(builds) {
		count[b.Repository]++
		if isOld[i] = count[b.Repository] > buildsCached; !isOld[i] {
			since[b.Repository] = b.From
		}
	}

	for i, b := range builds {
		// An old build stays in the list while it has cache records, so that a later call can still prune them.
		if !isOld[i] || slices.ContainsFunc(records, b.made) {
			left = append(left, b)
		}
	}

	latest := builds[len(builds)-1].Repository
	for _, r := range records {
		isOfLatest, isNeeded := false, r.RecordType == client.UsageRecordTypeCacheMount
		for i, b := range builds {
			if b.made(r) {
				isUsed := r.LastUsedAt != nil && !r.LastUsedAt.Before(since[b.Repository])
				isOfLatest = isOfLatest || b.Repository == latest
				isNeeded = isNeeded || !isOld[i] || isUsed
			}
		}
		if isOfLatest && !isNeeded {
			stale = append(stale, r.ID)
		}
	}
	return left, stale
}
