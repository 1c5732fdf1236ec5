package imagegc

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// callWake tells a worker that releases have changed, since its share of the store has none.
var callWake = rpc.Call[struct{}, struct{}]{Name: "retain/wake", Callers: rpc.Managers, Idempotent: true}

const wakeTimeout = 10 * time.Second

// Handler lets managers wake this host's Collector.
func (k *Collector) Handler() rpc.Handler {
	return callWake.Handle(func(context.Context, struct{}) (struct{}, error) {
		k.changed.Send()
		return struct{}{}, nil
	})
}

// watchStore wakes the Collector when the keys below a prefix change in what matters for images.
func (k *Collector) watchStore(ctx context.Context, prefix string) {
	batches, err := k.cfg.Store.Watch(ctx, prefix)
	if err != nil { // the daemon is ending
		return
	}

	gists := map[string]string{}
	for batch := range batches {
		for _, e := range batch {
			var gist string
			if !e.Deleted {
				gist = gistOf(prefix, e.Pair)
			}

			switch {
			case prefix == object.KeyClaim && e.Deleted:
				k.freed.Send()
			case gist != gists[e.Pair.Key]:
				k.changed.Send()
				if prefix != object.KeyService || k.hasStacks(ctx) {
					k.news.Send()
				}
			}
			if gists[e.Pair.Key] = gist; gist == "" {
				delete(gists, e.Pair.Key)
			}
		}
	}
}

// gistOf returns the part of a value that matters for images.
func gistOf(prefix string, p store.Pair) string {
	switch prefix {
	case object.KeyRelease:
		return fmt.Sprint(p.Rev)

	case object.KeyStack:
		var s object.Stack
		if json.Unmarshal(p.Value, &s) == nil && s.Current() != nil {
			return fmt.Sprint(s.Current().Number)
		}

	case object.KeyService:
		var s object.Service
		if json.Unmarshal(p.Value, &s) == nil {
			return imageOf(&s.Spec) + " " + imageOf(s.Previous)
		}
	}
	return ""
}

func imageOf(spec *swarm.ServiceSpec) string {
	if spec == nil || spec.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	return spec.TaskTemplate.ContainerSpec.Image
}

func (k *Collector) hasStacks(ctx context.Context) bool {
	stacks, _, _ := k.cfg.Store.Range(ctx, object.KeyStack, false) // it fails only if the daemon is ending
	return len(stacks) > 0
}

// watchHost wakes the Collector when this host gets an image, or loses a container.
func (k *Collector) watchHost(ctx context.Context) {
	want := filters.Set{"type": {"image": true, "container": true}, "event": {"pull": true, "tag": true, "destroy": true}}
	for ctx.Err() == nil { // the feed ends a subscription that falls behind
		feed, err := k.cfg.Events.Events(ctx, "", "", want)
		if err != nil {
			k.cfg.Log.Error("the images of stacks may stay longer than needed", "err", err)
			return
		}

		k.changed.Send()
		for m := range feed {
			if m.Type == events.ContainerEventType {
				k.freed.Send()
			} else {
				k.changed.Send()
			}
		}
	}
}

// tellWorkers passes news on, and owes them to a worker until it is reached. Every manager does so, and none depends on another.
func (k *Collector) tellWorkers(ctx context.Context) {
	var owed []cluster.NodeID
	for again := (wait.Backoff{Min: time.Second, Max: 30 * time.Second}); ; {
		var due <-chan time.Time
		if len(owed) > 0 {
			due = time.After(again.Next())
		}

		all := false
		select {
		case <-due:
		case <-k.news:
			all = !k.cfg.Cluster.Self().IsWorker()
			again.Reset()
		case <-ctx.Done():
			return
		}

		owed = k.tell(ctx, slices.DeleteFunc(slices.Clone(k.cfg.Cluster.Members()), func(m cluster.Member) bool {
			return !m.IsWorker() || !all && !slices.Contains(owed, m.ID)
		}))
	}
}

// tell returns the workers that it has not reached.
func (k *Collector) tell(ctx context.Context, workers []cluster.Member) (missed []cluster.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()

	reached := make([]bool, len(workers))
	var calls sync.WaitGroup
	for i, m := range workers {
		if m.Alive() {
			calls.Go(func() {
				_, err := callWake.Do(ctx, k.cfg.Peers, m.ID, struct{}{})
				reached[i] = err == nil || errdefs.IsNotImplemented(err) // an older release has no managed names
			})
		}
	}
	calls.Wait()

	for i, m := range workers {
		if !reached[i] {
			missed = append(missed, m.ID)
		}
	}
	return missed
}
