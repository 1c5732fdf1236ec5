package stack

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// The leader removes a preview that has expired, in attempts that can be repeated from any point. Each attempt holds the stack's
// claim, as a deploy does. So a deploy comes either before an attempt, and renews the preview, or after it.

// expiryRecheck bounds the wait for an expiry, since a timer does not follow a clock that is set.
const expiryRecheck = 10 * time.Minute

// ExpirePreviews removes the previews whose time is up, until ctx ends. It is the Run function of a leadership.Loop.
func (s *Stacks) ExpirePreviews(ctx context.Context) error {
	var watchers sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	defer watchers.Wait()
	defer cancel()

	changed, err := s.watchPrefixes(ctx, &watchers, object.KeyPolicy)
	if err != nil {
		return err
	}

	backoff := wait.Backoff{Min: 500 * time.Millisecond, Max: expiryRecheck}
	var due <-chan time.Time
	for {
		select {
		case <-changed:
			backoff.Reset()
		case <-due:
		case <-ctx.Done():
			return nil
		}
		if !leadership.Confirm(ctx) {
			return nil
		}

		pause, err := s.removeExpired(ctx)
		if err != nil {
			retry := backoff.Next()
			pause = min(pause, retry)
			if retry > time.Minute { // the first attempts often fail, while containers stop
				s.Log.Warn("cannot finish removing a preview; will retry", "err", err)
			}
		} else {
			backoff.Reset()
		}
		due = time.After(pause)
	}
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

// removePreview is one attempt. It fails while a host is down, or while containers that are stopping still hold volumes.
func (s *Stacks) removePreview(ctx context.Context, name string) error {
	if s.IsClockAhead() {
		return fmt.Errorf("remove %s: this host's clock may be wrong, see minictl cluster status: %w", name, errdefs.ErrFailedPrecondition)
	}

	claim := api.StackClaim{Token: object.NewID(), Holder: "the cluster, which is removing that expired preview"}
	response, err := s.StackClaim(ctx, name, claim)
	if err != nil {
		return err
	}
	if response.Holder != "" {
		return fmt.Errorf("remove %s: %s is deploying it: %w", name, response.Holder, errdefs.ErrConflict)
	}
	defer s.StackUnclaim(ctx, name, claim.Token) //nolint:errcheck // a claim also expires by itself

	// The claim is not renewed, so the attempt has to end well before the claim does.
	attemptCtx, cancel := context.WithTimeout(ctx, api.ClaimLasts*3/4)
	defer cancel()
	return s.removeClaimedPreview(attemptCtx, name)
}

func (s *Stacks) removeClaimedPreview(ctx context.Context, name string) error {
	p, unchanged, err := s.loadPolicy(ctx, name, store.ReadFromLeader)
	if err != nil || !p.IsPreview() || time.Now().Before(p.Expires) {
		return err
	}
	state, err := s.loadState(ctx, name)
	if err != nil {
		return err
	}

	isLasting := func(service swarm.Service) bool { return !api.IsTemporary(service.Spec.Labels) }
	if slices.ContainsFunc(state.ownServices(), isLasting) {
		// As after docker stack deploy under the same name. Deleting somebody's data is worse than keeping a preview.
		if temporary := slices.DeleteFunc(state.ownServices(), isLasting); len(temporary) > 0 {
			return fmt.Errorf("remove %s: it has a service that no deploy of the preview has made: %w", name, errdefs.ErrConflict)
		}
		s.Log.Warn("an expired preview stays, because lasting services have replaced its own", "stack", name)
		_, err := s.store().Txn(ctx, store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{{Key: unchanged.Key, Delete: true}}})
		return err
	}

	if err := s.removeHistoryAndServices(ctx, state); err != nil {
		return err
	}
	if err := errors.Join(s.removeFromHosts(ctx, state, p), s.removeUnusedObjects(ctx, name)); err != nil {
		return err
	}

	err = s.updateStore(ctx, "remove stack "+name, func(ctx context.Context) (store.Txn, error) {
		txn, err := s.withoutPreview(ctx, store.Txn{}, name)
		if err != nil {
			return txn, err
		}
		return s.withJournal(ctx, txn, name)
	})
	if err == nil {
		s.Log.Info("removed a preview that has expired", "stack", name)
	}
	return err
}

// removeHistoryAndServices removes the history first, which ends a rollout that would create the services again.
func (s *Stacks) removeHistoryAndServices(ctx context.Context, state *clusterState) error {
	err := s.updateStore(ctx, "remove stack "+state.name, func(ctx context.Context) (store.Txn, error) {
		h, err := s.loadRecord(ctx, state.name, store.ReadFromLeader)
		if err != nil || h.Rev == 0 {
			return store.Txn{}, err
		}
		const forgetSite = true
		return h.removalTxn(forgetSite)
	})
	if err != nil {
		return err
	}

	for _, service := range state.ownServices() {
		if err := s.Services.ServiceRemove(ctx, service.ID); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// removeUnusedObjects removes a stack's secrets, configs and networks, except those that another stack's services use.
func (s *Stacks) removeUnusedObjects(ctx context.Context, name string) error {
	state, err := s.loadState(ctx, name)
	if err != nil {
		return err
	}
	if len(state.ownServices()) > 0 {
		return errStackChanged
	}
	if err := s.loadSecretsAndConfigs(ctx, state); err != nil {
		return err
	}

	var errs []error
	unused := findGarbage(state, newHistory(name))
	for _, id := range unused.secrets {
		errs = append(errs, s.Services.Contents().SecretRemove(ctx, id))
	}
	for _, id := range unused.configs {
		errs = append(errs, s.Services.Contents().ConfigRemove(ctx, id))
	}
	for _, id := range unused.networks {
		errs = append(errs, s.Networks.NetworkRemove(ctx, id))
	}
	return errors.Join(errs...)
}

// withoutPreview adds to a transaction the deletion of a preview's policy and variables. It does nothing to a lasting stack.
func (s *Stacks) withoutPreview(ctx context.Context, txn store.Txn, name string) (store.Txn, error) {
	p, unchanged, err := s.loadPolicy(ctx, name, store.ReadFromLeader)
	if err != nil || !p.IsPreview() {
		return txn, err
	}
	record, variablesUnchanged, err := s.loadVariables(ctx, name, store.ReadLocal)

	txn.If = append(txn.If, unchanged, variablesUnchanged)
	txn.Then = append(txn.Then, store.Op{Key: unchanged.Key, Delete: true})
	// Variables that were stored after the expiry are meant for the next preview of that name.
	if !slices.ContainsFunc(record.Variables, func(v api.Variable) bool { return v.Updated.After(p.Expires) }) {
		txn.Then = append(txn.Then, store.Op{Key: variablesUnchanged.Key, Delete: true})
	}
	return txn, err
}
