package stack

import (
	"context"
	"fmt"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// cutOffStore is the store of a manager that reaches no leader.
type cutOffStore struct{ store.Store }

func (s cutOffStore) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	if fresh {
		return nil, 0, errdefs.ErrUnavailable
	}
	return s.Store.Range(ctx, prefix, fresh)
}

type cutOffCluster struct{ daemonDownCluster }

func (cutOffCluster) WithLeader(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}

func (cutOffCluster) Explain(what string, err error) error {
	return fmt.Errorf("%s: no quorum: %w", what, err)
}

func TestCutOffManagerMakesNoPlan(t *testing.T) {
	s := newEmptyStacks()
	s.Services.Store, s.Services.Cluster = cutOffStore{s.store()}, cutOffCluster{}

	_, err := s.StackDeploy(t.Context(), "shop", api.StackDeploy{Spec: releaseOf(), DryRun: true})
	wantParts(t, fmt.Sprint(err), "deploy shop: no quorum")
}
