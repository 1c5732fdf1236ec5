package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// salvageEvery is how often the PartitionMerger checks for objects from an abandoned partition.
	salvageEvery = 2 * time.Second
	// networkWait is how long a service waits for its networks to be carried over too.
	networkWait = 30 * time.Second
)

// Partitions holds the objects that this host knew in partitions that it abandoned when it rejoined the cluster.
type Partitions interface {
	UnmergedObjects(ctx context.Context) ([]cluster.Leftover, error)
	MarkMerged(ctx context.Context, seen []cluster.Leftover) error
}

// PartitionMerger carries the objects of the kinds.Merged kinds from an abandoned partition over into the cluster, unless they
// conflict, and records those that are lost.
type PartitionMerger struct {
	control    *Control
	table      kinds.Table
	partitions Partitions

	mu   sync.Mutex
	lost []string // see Lost
}

// NewPartitionMerger returns a PartitionMerger. Call Run to start it.
func NewPartitionMerger(c *Control, table kinds.Table, s Partitions) *PartitionMerger {
	return &PartitionMerger{control: c, table: table, partitions: s}
}

// Lost returns a message for each object or change that was lost with the last abandoned partition.
func (k *PartitionMerger) Lost() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.lost)
}

// Run works until ctx ends.
func (k *PartitionMerger) Run(ctx context.Context) error {
	var since time.Time // when the current services first appeared
	for range wait.Every(ctx, salvageEvery) {
		pairs, err := k.partitions.UnmergedObjects(ctx)
		if err != nil || len(pairs) == 0 {
			since = time.Time{}
			continue
		}

		if since.IsZero() {
			since = time.Now()
			k.forget()
		}

		k.keep(ctx, pairs, time.Since(since) < networkWait)
	}
	return nil
}

func (k *PartitionMerger) forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lost = nil
}

// keep carries each object over and then forgets it, so that it does not come back after a user removes it. Without a leader
// it stops until the next round, because a service must not come before what it needs.
func (k *PartitionMerger) keep(ctx context.Context, pairs []cluster.Leftover, awaitNetworks bool) {
	values := map[string][]byte{}
	for _, p := range pairs {
		values[p.Key] = p.Value
	}

	for _, p := range pairs {
		what, err := k.table.Merge(ctx, k.control.Store, p.Key, values)
		if awaitNetworks && errors.Is(err, errNetworks) {
			continue
		}
		if errdefs.IsUnavailable(err) || errdefs.IsDeadlineExceeded(err) || k.partitions.MarkMerged(ctx, []cluster.Leftover{p}) != nil {
			return
		}
		if err != nil {
			k.lose(what, err)
		}
	}
}

func (k *PartitionMerger) lose(what string, why error) {
	text := fmt.Sprintf("Lost with this host's abandoned partition: %s: %v.", what, why)
	k.control.Log.Warn(text)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lost = append(k.lost, text)
}

// errNetworks means that a service's networks are missing. They may still be carried over themselves.
var errNetworks = errors.New("it has no network")

// keep adds a service from another partition to the cluster, or returns why it cannot.
func (c *Control) keep(ctx context.Context, was *object.Service) error {
	all, err := serviceKind.all(ctx, c.records(), true)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(all, func(s *object.Service) bool { return s.ID == was.ID }); i >= 0 {
		now := all[i]
		if now.Version > was.Version || sameJSON(now.Spec, was.Spec) { // the cluster's is newer, or another host carried it over
			return nil
		}
		return kinds.ErrReplaced
	}

	s := *was
	s.Rev, s.Since, s.Update, s.PreviousEndpoint = 0, object.SpecRevision{}, nil, nil
	s.BeforeContent = nil
	for _, auth := range []*string{&s.Auth, &s.PreviousAuth} { // to be sealed anew, as in keepSecret
		if plain, err := object.OpenAuth(*auth, c.Sealer.Open); err == nil {
			*auth = plain
		}
	}

	conds, err := c.Checker().networks(ctx, &s.Spec)
	if err != nil {
		return fmt.Errorf("%w: %w", errNetworks, err)
	}
	return c.add(ctx, &s, conds, api.ServiceOptions{})
}
