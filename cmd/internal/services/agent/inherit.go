package agent

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cmd/internal/pkg/sparse"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// inheritFiles gives the container of a compose service's task the files that its replica has written outside volumes.
// A failure is only logged, because the replica had better run without those files than not at all.
func (r *runner) inheritFiles(ctx context.Context, t *object.Task) {
	if !t.FromCompose() {
		return
	}

	r.a.mu.Lock()
	containers := predecessors(t, r.a.view.Tasks)
	r.a.mu.Unlock()
	if len(containers) == 0 {
		return
	}

	if err := r.a.cfg.Crashes.InheritFiles(context.WithoutCancel(ctx), r.container, containers); err != nil {
		r.a.log.Error("keep a replica's files through its restart", "task", r.id, "service", t.Name, "err", err)
	}
}

// predecessors returns the containers on t's host that t restarts, rather than updates. The newest comes first.
func predecessors(t *object.Task, all map[string]*object.Task) (containers []string) {
	var earlier []*object.Task
	for _, other := range all {
		if other.SameReplica(t) && other.Node == t.Node && other.Status.Container != "" && object.Older(other, t) < 0 {
			earlier = append(earlier, other)
		}
	}
	slices.SortFunc(earlier, object.Older)

	servedElsewhere := t.StableOn != "" && t.StableOn != t.Node
	for _, other := range slices.Backward(earlier) {
		spec := other.Spec
		spec.Placement = t.Spec.Placement // it changes without an update
		hasServed := !other.Status.Started.IsZero() && !other.RanShort()

		switch {
		case servedElsewhere && (hasServed || other.StableOn != t.StableOn):
			return containers // this task is from before the replica's time on that other host
		case sparse.Equal(spec, t.Spec):
			containers = append(containers, other.Status.Container)
		case hasServed:
			// Another version has served since, so older files are stale. A failed update does not make them so.
			return containers
		}
	}
	return containers
}
