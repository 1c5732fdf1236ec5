package stack

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A release is one numbered version of a stack's services, and a rollout is the work of the cluster's leader to apply a
// release. A stack's home is the host that stands in for compose's single machine. Its site is the home and the project's
// folder there.

// keyRolloutPlan, followed by a stack's name, is the store key of the stack's rolloutPlan. The key exists only while a
// rollout is in progress.
const keyRolloutPlan = "stack-course/"

// Logs gives access to the logs of tasks.
type Logs interface {
	// Write copies the log of a service or of a task to w.
	Write(ctx context.Context, service, task string, o api.LogsOptions, raw bool, w io.Writer) error
}

// Networks removes the networks that a stack no longer needs.
type Networks interface {
	// NetworkRemove removes a network, unless the network is in use.
	NetworkRemove(ctx context.Context, ref string) error
}

// Stacks serves the API for stacks on every manager. On the cluster's leader, it also executes the rollouts; see Lead.
type Stacks struct {
	Log      *slog.Logger
	Services control.Reporter
	Logs     Logs
	Networks Networks
	Copier   Copier
	Peers    rpc.Sender
	// IsClockAhead reports whether this host's clock is suspected of showing a time that has yet to come. ExpirePreviews needs it.
	IsClockAhead func() bool
	// WaitForTags blocks until this host's image tags reflect the given revision of the store. It may be nil.
	WaitForTags func(ctx context.Context, rev store.Revision)
	// LatestTagTime returns the latest time that the cluster has recorded for an image tag. built says whether the image
	// was built rather than pulled. It may be nil.
	LatestTagTime func(ctx context.Context, tag string, built bool) time.Time
	// IsImageLost reports whether an image that a deploy has built cannot be had any more. It may be nil.
	IsImageLost func(ctx context.Context, ref string) bool
	// Witnesses returns the IDs of the nodes that only vote. It may be nil.
	Witnesses func() []string
}

// Kinds declares the kinds of records that this package keeps in the cluster's store. s may be nil; see control.Kinds.
func Kinds(s *Stacks) kinds.Table {
	newKind := func(key string, backup kinds.Backup) kinds.Kind {
		return kinds.Kind{
			Key:      key,
			Noun:     "stack",
			Access:   authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
			Backup:   backup,
			Takeover: kinds.Dropped,
			Leave:    kinds.Discarded,
			Events:   kinds.Silent,
		}
	}

	records := newKind(object.KeyStack, kinds.Saved)
	records.Takeover = kinds.Merged
	records.Merge = s.mergeRecord

	storedVariables := newKind(object.KeyVariables, kinds.Saved)
	storedVariables.Noun = "variable set"
	storedVariables.Takeover = kinds.Merged
	storedVariables.Merge = s.mergeVariables
	storedVariables.Leave = kinds.Kept
	storedVariables.Removal = "minictl env rm --all -p %s"

	policies := newKind(object.KeyPolicy, kinds.Saved)
	policies.Noun = "stack setting"
	policies.Takeover = kinds.Merged
	policies.Merge = s.mergePolicy

	changes := newKind(object.KeyChange, kinds.Saved)
	changes.Noun = "stack journal"

	return kinds.Table{
		storedVariables,
		policies,
		changes,
		records,
		newKind(object.KeyRelease, kinds.Saved),
		newKind(keyRolloutPlan, kinds.SameCluster),
		newKind(object.KeyClaim, kinds.Omitted),
		// A restored cluster must not go on with a removal.
		newKind(keyOperation, kinds.Omitted),
		newKind(keyOperationPlan, kinds.Omitted),
		newKind(keyTurn, kinds.Omitted),
	}
}

// mergeRecord imports a stack's record from the store of an abandoned partition: hosts that went on separately after
// `cluster recover`, and now rejoin the cluster. It returns a name for the record, for use in messages.
func (s *Stacks) mergeRecord(ctx context.Context, key string, abandoned map[string][]byte) (string, error) {
	var record api.Stack
	if err := json.Unmarshal(abandoned[key], &record); err != nil {
		return key, err
	}

	// Import only the location of the stack's data. The partition's releases could clash with the cluster's.
	imported := api.Stack{Name: record.Name, StackSite: record.StackSite, Left: record.Left}
	ifAbsent := []store.Cond{{Key: key}}
	err := store.PutJSON(ctx, s.store(), ifAbsent, map[string]any{key: imported})
	if errdefs.IsConflict(err) {
		// The cluster has its own record of this stack, which wins.
		err = nil
	}
	return "stack " + record.Name, err
}

// StackList returns the stacks that minictl deploy has made, sorted by name. A preview is listed until all of it is removed.
func (s *Stacks) StackList(ctx context.Context) ([]api.Stack, error) {
	records, err := object.Stacks(ctx, s.store(), store.ReadLocal)
	policies, _ := object.Policies(ctx, s.store()) // a damaged policy must not hide all stacks

	stacks := []api.Stack{}
	for _, record := range records {
		stack := record.Stack
		s.openLogs(stack.Rollout)
		stack.Policy = policies[stack.Name].StackPolicy
		delete(policies, stack.Name)
		stacks = append(stacks, stack)
	}
	for name, p := range policies {
		if p.IsPreview() {
			stacks = append(stacks, api.Stack{Name: name, Policy: p.StackPolicy})
		}
	}
	slices.SortFunc(stacks, func(a, b api.Stack) int { return cmp.Compare(a.Name, b.Name) })
	return stacks, err
}

// StackInspect returns a stack. For a stack that was never deployed, only the name is set.
func (s *Stacks) StackInspect(ctx context.Context, name string) (api.Stack, error) {
	if err := s.Services.CheckFollows("read stack " + name); err != nil {
		return api.Stack{}, err
	}

	h, err := s.loadRecord(ctx, name, store.ReadLocal)
	if err != nil {
		return api.Stack{}, err
	}

	if s.WaitForTags != nil && h.Current() != nil && !h.hasActiveRollout() {
		// A client that sees a release succeed may go on to run one of the release's images by its tag.
		s.WaitForTags(ctx, h.Rev)
	}

	stack := h.Stack.Stack
	s.openLogs(stack.Rollout)
	stack.ClosedPorts = s.closedPorts(ctx)
	p, _, err := s.loadPolicy(ctx, name, store.ReadLocal)
	stack.Policy = p.StackPolicy
	return stack, err
}

// StackDependencies returns each service's depends_on, by service name. It reads the release that is being rolled out,
// or else the last successful release.
func (s *Stacks) StackDependencies(ctx context.Context, name string) (map[string][]api.Dependency, error) {
	h, err := s.loadHistory(ctx, name)
	if err != nil {
		return nil, err
	}

	// The latest release has no spec if it has failed.
	release := cmp.Or(h.specs[h.latestRelease().Number], h.lastDeployedSpec(), &api.ReleaseSpec{})

	dependencies := map[string][]api.Dependency{}
	for _, service := range release.Services {
		dependencies[service.Spec.Name] = service.DependsOn
	}
	return dependencies, nil
}

// StackRemove ends a stack's rollout and deletes its releases. The caller removes the services. Unless forgetSite is set,
// the cluster remembers where the stack wrote to host directories, so that a later deploy finds that data. With forgetSite,
// a preview also loses its variables, and its name is free for any stack.
func (s *Stacks) StackRemove(ctx context.Context, name string, forgetSite bool) error {
	return s.updateStore(ctx, "remove stack "+name, func(ctx context.Context) (store.Txn, error) {
		return s.withStackRemoval(ctx, store.Txn{}, name, forgetSite)
	})
}

// withStackRemoval adds the writes of StackRemove to a transaction.
func (s *Stacks) withStackRemoval(ctx context.Context, txn store.Txn, name string, forgetSite bool) (store.Txn, error) {
	h, err := s.loadRecord(ctx, name, store.ReadFromLeader)
	if err != nil {
		return store.Txn{}, err
	}
	if err := s.checkRemoval(ctx, name, "the stack would be removed"); err != nil {
		return store.Txn{}, err
	}
	_ = s.loadSpecs(ctx, h) // A damaged release must not prevent the stack's removal.

	removal, err := h.removalTxn(forgetSite)
	if err != nil {
		return store.Txn{}, err
	}
	txn = joinTxns(txn, removal)
	txn.Then = append(txn.Then, store.Op{Key: object.KeyClaim + name, Delete: true})
	if txn, err = s.withProtectedVolumes(ctx, txn, name); err != nil {
		return store.Txn{}, err
	}

	if !forgetSite {
		return s.withJournal(ctx, txn, name, append(h.endedReleases(), newChange(ctx, "remove the stack"))...)
	}

	if txn, err = s.withoutPreview(ctx, txn, name); err != nil {
		return store.Txn{}, err
	}
	return s.withJournal(ctx, txn, name, append(h.endedReleases(), newChange(ctx, "remove the volumes"))...)
}
