package stack

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/runtime/wait"
)

// The leader removes a preview that has expired by the operation of compose down -v, and repeats that until the policy has gone with it.
// A deploy comes either before the operation, and renews the preview, or after it. Nobody can confirm an expiry, so it waits while a
// lasting stack uses the preview's services.

// expiryRecheck bounds the wait for an expiry, since a timer does not follow a clock that is set.
const expiryRecheck = 10 * time.Minute

// ExpirePreviews removes the previews whose time is up, until ctx ends. It is the Run function of a leadership.Loop.
func (s *Stacks) ExpirePreviews(ctx context.Context) error {
	backoff := wait.Backoff{Min: 500 * time.Millisecond, Max: expiryRecheck}
	return leadership.Follow(ctx, s.store(), []string{object.KeyPolicy}, func() time.Duration {
		pause, err := s.removeExpired(ctx)
		if err == nil {
			backoff.Reset()
			return pause
		}
		retry := backoff.Next()
		if retry > time.Minute { // the first attempts only find that the removal is under way
			s.Log.Warn("cannot finish removing a preview; will retry", "err", err)
		}
		return min(pause, retry)
	})
}

// removeExpired makes one attempt at each preview that has expired, and returns the time until the next one expires.
func (s *Stacks) removeExpired(ctx context.Context) (pause time.Duration, err error) {
	pause = expiryRecheck
	pairs, _, err := s.store().Range(ctx, object.KeyPolicy, store.ReadLocal)
	for _, pair := range pairs {
		var p object.Policy
		if json.Unmarshal(pair.Value, &p) != nil || !p.IsPreview() {
			continue
		}
		if left := time.Until(p.Expires); left > 0 {
			pause = min(pause, left)
		} else {
			err = errors.Join(err, s.removePreview(ctx, strings.TrimPrefix(pair.Key, object.KeyPolicy)))
		}
	}
	return pause, err
}

// removePreview begins the removal of a preview. It returns an error for as long as the preview may need another attempt.
func (s *Stacks) removePreview(ctx context.Context, name string) error {
	if s.IsClockAhead() {
		return fmt.Errorf("remove %s: this host's clock may be wrong, see minictl cluster status: %w", name, errdefs.ErrFailedPrecondition)
	}
	err := s.records().Update(ctx, "remove stack "+name, func(ctx context.Context) (store.Txn, error) { return s.expiryTxn(ctx, name) })
	return cmp.Or(err, fmt.Errorf("remove %s: that has not ended, perhaps because a host is down: %w", name, errdefs.ErrUnavailable))
}

// expiryTxn returns the transaction that begins the removal of an expired preview. It is empty if that is not due, or under way.
func (s *Stacks) expiryTxn(ctx context.Context, name string) (store.Txn, error) {
	p, notRenewed, err := s.records().LoadPolicy(ctx, name, store.ReadFromLeader)
	if err != nil || !p.IsPreview() || time.Now().Before(p.Expires) {
		return store.Txn{}, err
	}
	if _, isClaimed, err := store.Get(ctx, s.store(), object.KeyClaim+name, store.ReadLocal); err != nil || isClaimed {
		return store.Txn{}, err
	}
	state, err := s.cluster().Load(ctx, name)
	if err != nil {
		return store.Txn{}, err
	}

	isLasting := func(service swarm.Service) bool { return !api.IsTemporary(service.Spec.Labels) }
	if slices.ContainsFunc(state.OwnServices(), isLasting) {
		// As after docker stack deploy under the same name. Deleting somebody's data is worse than keeping a preview.
		if temporary := slices.DeleteFunc(state.OwnServices(), isLasting); len(temporary) > 0 {
			return store.Txn{}, records.Refusal{Err: apierror.Conflict("remove %s: it has a service that no deploy of the preview has made", name)}
		}
		s.Log.Warn("an expired preview stays, because lasting services have replaced its own", "stack", name)
		return store.Txn{If: []store.Cond{notRenewed}, Then: []store.Op{{Key: notRenewed.Key, Delete: true}}}, nil
	}

	all := &api.Removal{All: true, OneOffs: true, SkipCopy: true, Volumes: previewVolumes(name, p.Volumes)}
	op, err := s.planOperation(withPreviewsConfirmed(ctx, state), api.StackOperation{Stack: name, Verb: api.VerbDown, Removal: all})
	if err != nil {
		return store.Txn{}, records.Refusal{Err: err}
	}
	op.plan.IsExpiry = true
	txn, waitsFor, err := s.operationTxn(ctx, op)
	if err != nil || waitsFor != "" {
		return store.Txn{}, err
	}
	txn.If = append(txn.If, notRenewed, store.Cond{Key: object.KeyClaim + name})

	h, err := s.records().LoadRecord(ctx, name, store.ReadLocal)
	if err != nil {
		return store.Txn{}, err
	}
	const forgetSite = true
	removeHistory, err := h.RemovalTxn(forgetSite)
	return records.JoinTxns(txn, removeHistory), err
}

// previewVolumes selects the volumes that go with a preview. sources are those of its policy.
func previewVolumes(stack string, sources object.VolumeSources) *api.VolumeSelection {
	selection := &api.VolumeSelection{Stack: stack, Declared: sources, SparesCompose: true}
	for _, source := range sources {
		if base, isAnonymous := strings.CutSuffix(source, api.AnonymousVolumeSuffix); isAnonymous {
			selection.PerSlot = append(selection.PerSlot, base)
		} else {
			selection.Names = append(selection.Names, source)
		}
	}
	return selection
}
