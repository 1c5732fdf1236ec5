package stack

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// keyRolloutPlan, followed by a stack's name, holds the course of its rollout until that has ended.
const keyRolloutPlan = "stack-course/"

// Logs reads what a task has written.
type Logs interface {
	Write(ctx context.Context, service, task string, o api.LogsOptions, raw bool, w io.Writer) error
}

// Networks removes a network, unless it is in use.
type Networks interface {
	NetworkRemove(ctx context.Context, ref string) error
}

// Stacks is the API's back end for stacks, and their leader.
type Stacks struct {
	Log      *slog.Logger
	Services control.Reporter
	Logs     Logs
	Networks Networks
	// Follow returns once this host's tags are those of a revision. It may be nil.
	Follow func(ctx context.Context, rev store.Revision)
	// LastDate returns the latest date that the cluster knows for a tag; made is set for an image that was built. It may be nil.
	LastDate func(ctx context.Context, tag string, made bool) time.Time
}

// Kinds declares what stacks keep in the cluster's store. k may be nil; see control.Kinds.
func Kinds(k *Stacks) kinds.Table {
	kind := func(key string, backup kinds.Backup) kinds.Kind {
		return kinds.Kind{
			Key: key, Noun: "stack", Access: authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
			Backup: backup, Takeover: kinds.Dropped, Leave: kinds.Discarded, Events: kinds.Silent, Since: node.FeatureStacks,
		}
	}

	stacks := kind(object.KeyStack, kinds.Saved)
	stacks.Takeover, stacks.Merge = kinds.Merged, k.mergeSite
	return kinds.Table{stacks, kind(object.KeyRelease, kinds.Saved), kind(keyRolloutPlan, kinds.Saved), kind(object.KeyClaim, kinds.Omitted)}
}

// mergeSite keeps where a stack is that only an abandoned partition knew. Its history could clash with the cluster's.
func (k *Stacks) mergeSite(ctx context.Context, key string, left map[string][]byte) (string, error) {
	var was api.Stack
	if err := json.Unmarshal(left[key], &was); err != nil {
		return key, err
	}

	site := api.Stack{Name: was.Name, StackSite: was.StackSite, Left: was.Left}
	err := store.PutJSON(ctx, k.store(), []store.Cond{{Key: key}}, map[string]any{key: site})
	if errdefs.IsConflict(err) {
		err = nil
	}
	return "stack " + was.Name, err
}

func (k *Stacks) store() store.Store { return k.Services.Store }

// update commits what plan returns, and waits until other managers show it. Errors of the store say what to do about them.
func (k *Stacks) update(ctx context.Context, what string, plan func(ctx context.Context) (store.Txn, error)) error {
	cluster := k.Services.Cluster
	ctx, cancel := cluster.WithLeader(ctx)
	defer cancel()

	rev, err := store.Update(ctx, k.store(), func() (store.Txn, error) { return plan(ctx) })
	switch {
	case errors.Is(err, errClaimLost):
		return err
	case err != nil:
		return cluster.Explain(what, err)
	case rev == 0:
		return nil
	}
	return cluster.Synced(ctx)
}

// StackList returns the stacks that minictl deploy has made, by name.
func (k *Stacks) StackList(ctx context.Context) ([]api.Stack, error) {
	all, err := k.legacy(ctx, "")
	if err != nil {
		return nil, err
	}

	stored, err := object.Stacks(ctx, k.store(), false)
	for _, s := range stored {
		all[s.Name] = &history{Stack: *s}
	}

	out := []api.Stack{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		out = append(out, all[name].Stack.Stack)
	}
	return out, err
}

// StackInspect returns a stack. One that was never deployed has only its name.
func (k *Stacks) StackInspect(ctx context.Context, name string) (api.Stack, error) {
	h, err := k.loadRecordOrLegacy(ctx, name, false)
	if err != nil {
		return api.Stack{}, err
	}

	if k.Follow != nil && h.Current() != nil && !h.hasActiveRollout() { // whoever sees a release succeed may go on to run its tags
		k.Follow(ctx, h.Rev)
	}
	return h.Stack.Stack, nil
}

// StackDependencies returns depends_on of the release that is under way, or else of the last that succeeded.
func (k *Stacks) StackDependencies(ctx context.Context, name string) (map[string][]api.Dependency, error) {
	h, err := k.loadRecordOrLegacy(ctx, name, false)
	if err == nil {
		err = k.loadSpecs(ctx, h)
	}
	if err != nil {
		return nil, err
	}

	out := map[string][]api.Dependency{}
	for _, v := range cmp.Or(h.specs[h.last().Number], h.lastDeployedSpec(), &api.ReleaseSpec{}).Services {
		out[v.Spec.Name] = v.DependsOn
	}
	return out, nil
}

// StackRemove ends a stack's rollout and its history. The caller removes its services.
func (k *Stacks) StackRemove(ctx context.Context, name string, forgetSite bool) error {
	return k.update(ctx, "remove stack "+name, func(ctx context.Context) (store.Txn, error) {
		h, err := k.loadRecord(ctx, name, true)
		if err != nil {
			return store.Txn{}, err
		}
		_ = k.loadSpecs(ctx, h) // a damaged release must not keep a stack from being removed

		txn, err := h.removal(forgetSite)
		if txn.Then = append(txn.Then, store.Op{Key: object.KeyClaim + name, Delete: true}); forgetSite && err == nil {
			var ops []store.Op
			ops, err = k.dropConfigs(ctx, name, roleHome)
			txn.Then = append(txn.Then, ops...)
		}
		return txn, err
	})
}

// loadRecord returns a stack's stored loadRecord, which is empty if there is none.
func (k *Stacks) loadRecord(ctx context.Context, name string, fresh bool) (*history, error) {
	h := &history{Stack: object.Stack{Stack: api.Stack{Name: name}}}
	unchanged, err := store.GetJSON(ctx, k.store(), object.KeyStack+name, fresh, &h.Stack)
	h.Rev = unchanged.Rev
	return h, err
}

// loadRecordOrLegacy is record, except that it falls back on what 2bbf4e8 has left.
func (k *Stacks) loadRecordOrLegacy(ctx context.Context, name string, fresh bool) (*history, error) {
	h, err := k.loadRecord(ctx, name, fresh)
	if err != nil || h.Rev != 0 {
		return h, err
	}

	old, err := k.legacy(ctx, name)
	if old[name] != nil {
		h = old[name]
	}
	return h, err
}

// loadSpecs adds the specs of a history's releases.
func (k *Stacks) loadSpecs(ctx context.Context, h *history) error {
	if h.Rev == 0 {
		return nil
	}

	pairs, _, err := k.store().Range(ctx, object.KeyRelease+h.Name+"/", false)
	h.specs = map[int]*api.ReleaseSpec{}
	for _, p := range pairs {
		r, err := object.Unpack[object.Release](p.Value)
		if err != nil {
			return fmt.Errorf("read %s: %w", p.Key, err)
		}
		h.specs[r.Number] = &r.ReleaseSpec
	}
	return err
}
