package stack

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/clusterstate"
	"github.com/minictl/minictl/cmd/internal/services/stack/execution"
	"github.com/minictl/minictl/cmd/internal/services/stack/journal"
	"github.com/minictl/minictl/cmd/internal/services/stack/outdated"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/stack/removal"
)

// Stacks serves the API for stacks on every manager. On the cluster's leader, it also executes the rollouts; see Lead.
type Stacks struct {
	Log      *slog.Logger
	Services control.Reporter
	Logs     execution.Logs
	Networks removal.Networks
	Copier   Copier
	Images   outdated.Images
	Peers    rpc.Sender
	// GiveNetwork makes a network of the cluster a stack's.
	GiveNetwork func(ctx context.Context, networkID, stack string) error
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

	// s is not used before a merge.
	type merge = func(ctx context.Context, key string, abandoned map[string][]byte) (string, error)
	merging := func(method func(*records.Store, context.Context, string, map[string][]byte) (string, error)) merge {
		return func(ctx context.Context, key string, abandoned map[string][]byte) (string, error) {
			return method(s.records(), ctx, key, abandoned)
		}
	}

	histories := newKind(object.KeyStack, kinds.Saved)
	histories.Takeover = kinds.Merged
	histories.Merge = merging((*records.Store).MergeRecord)

	storedVariables := newKind(object.KeyVariables, kinds.Saved)
	storedVariables.Noun = "variable set"
	storedVariables.Takeover = kinds.Merged
	storedVariables.Merge = merging((*records.Store).MergeVariables)
	storedVariables.Leave = kinds.Kept
	storedVariables.Removal = "minictl env rm --all -p %s"

	policies := newKind(object.KeyPolicy, kinds.Saved)
	policies.Noun = "stack setting"
	policies.Access.Read = authz.Filtered // package access shows workers the limits
	policies.Takeover = kinds.Merged
	policies.Merge = merging((*records.Store).MergePolicy)

	changes := newKind(object.KeyChange, kinds.Saved)
	changes.Noun = "stack journal"

	return kinds.Table{
		storedVariables,
		policies,
		changes,
		histories,
		newKind(object.KeyRelease, kinds.Saved),
		newKind(records.KeyRolloutPlan, kinds.SameCluster),
		newKind(object.KeyClaim, kinds.Omitted),
		newKind(keyLastPlaced, kinds.Omitted),
		// A restored cluster must not go on with a removal.
		newKind(object.KeyOperation, kinds.Omitted),
		newKind(records.KeyOperationPlan, kinds.Omitted),
		newKind(records.KeyLastOperation, kinds.Omitted),
	}
}

// StackList returns the stacks that minictl deploy has made, and others that run with limits, sorted by name. A preview is listed
// until all of it is removed.
func (s *Stacks) StackList(ctx context.Context) ([]api.Stack, error) {
	stored, err := object.Stacks(ctx, s.store(), store.ReadLocal)
	policies, _ := object.Policies(ctx, s.store()) // a damaged policy must not hide all stacks

	stacks := []api.Stack{}
	for _, record := range stored {
		stack := record.Stack
		s.openLogs(stack.Rollout)
		stack.Policy = policies[stack.Name].StackPolicy
		delete(policies, stack.Name)
		stacks = append(stacks, stack)
	}
	services, _ := object.Services(ctx, s.store(), store.ReadLocal) // nor must a damaged service
	for name, p := range policies {
		if p.IsPreview() || p.Limits.IsSet() && planning.HasServiceOfStack(services, name) {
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

	h, err := s.records().LoadRecord(ctx, name, store.ReadLocal)
	if err != nil {
		return api.Stack{}, err
	}

	if s.WaitForTags != nil && h.Current() != nil && !h.HasActiveRollout() {
		// A client that sees a release succeed may go on to run one of the release's images by its tag.
		s.WaitForTags(ctx, h.Rev)
	}

	stack := h.Stack.Stack
	s.openLogs(stack.Rollout)
	stack.ClosedPorts = s.cluster().ClosedPorts(ctx)
	if t, err := s.records().LoadTurn(ctx, name, store.ReadLocal); err == nil && t.HasOperation() {
		stack.Operation = t.Active.Rollout.Verb
	}
	p, _, err := s.records().LoadPolicy(ctx, name, store.ReadLocal)
	stack.Policy = p.StackPolicy
	return stack, err
}

// StackDependencies returns each service's depends_on, by service name. It reads the release that is being rolled out,
// or else the last successful release.
func (s *Stacks) StackDependencies(ctx context.Context, name string) (map[string][]api.Dependency, error) {
	h, err := s.records().LoadHistory(ctx, name)
	if err != nil {
		return nil, err
	}

	// The latest release has no spec if it has failed.
	release := cmp.Or(h.Specs[h.LatestRelease().Number], h.LastDeployedSpec(), &api.ReleaseSpec{})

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
	return s.records().Update(ctx, "remove stack "+name, func(ctx context.Context) (store.Txn, error) {
		return s.withStackRemoval(ctx, store.Txn{}, name, forgetSite)
	})
}

// withStackRemoval adds the writes of StackRemove to a transaction.
func (s *Stacks) withStackRemoval(ctx context.Context, txn store.Txn, name string, forgetSite bool) (store.Txn, error) {
	h, err := s.records().LoadRecord(ctx, name, store.ReadFromLeader)
	if err != nil {
		return store.Txn{}, err
	}
	if err := s.checkRemoval(ctx, name, "the stack would be removed"); err != nil {
		return store.Txn{}, err
	}
	_ = s.records().LoadSpecs(ctx, h) // A damaged release must not prevent the stack's removal.

	deletion, err := h.RemovalTxn(forgetSite)
	if err != nil {
		return store.Txn{}, err
	}
	txn = records.JoinTxns(txn, deletion)
	txn.Then = append(txn.Then, store.Op{Key: object.KeyClaim + name, Delete: true})
	if txn, err = s.records().WithProtectedVolumes(ctx, txn, name); err != nil {
		return store.Txn{}, err
	}

	if !forgetSite {
		return s.records().WithJournal(ctx, txn, name, append(h.EndedReleases(), api.NewStackChange(ctx, "remove the stack"))...)
	}

	if txn, err = s.records().WithoutPreview(ctx, txn, name); err != nil {
		return store.Txn{}, err
	}
	return s.records().WithJournal(ctx, txn, name, append(h.EndedReleases(), api.NewStackChange(ctx, "remove the volumes"))...)
}

// StackChanges returns a stack's journal, oldest first. The stack's latest release is not in it yet.
func (s *Stacks) StackChanges(ctx context.Context, name string) ([]api.StackChange, error) {
	j, err := journal.Load(ctx, s.store(), name)
	return j.Changes(), err
}

// Copier takes copies of volumes.
type Copier interface {
	execution.Copier
	removal.Copier
}

// StackBuilds returns the images that were built for a stack's stored releases, including a release that is being rolled
// out. The images of the newest release come first.
func (s *Stacks) StackBuilds(ctx context.Context, name string) ([]api.ReleaseImage, error) {
	h, err := s.records().LoadRecord(ctx, name, store.ReadLocal)
	if err != nil {
		return nil, err
	}
	if err := s.records().LoadSpecs(ctx, h); err != nil {
		return nil, err
	}

	builds := []api.ReleaseImage{}
	numbers := slices.Sorted(maps.Keys(h.Specs))
	for _, number := range slices.Backward(numbers) {
		for _, img := range h.Specs[number].Images {
			if img.IsBuilt() && !slices.ContainsFunc(builds, img.Equal) {
				builds = append(builds, img)
			}
		}
	}
	return builds, nil
}

// Lead executes the stacks' rollouts until ctx ends. It is the Run function of a leadership.Loop.
func (s *Stacks) Lead(ctx context.Context) error {
	executor := &execution.Executor{
		Log: s.Log, Services: s.Services, Cluster: s.cluster(), Logs: s.Logs, Networks: s.Networks, Copier: s.Copier, Remover: s.remover(),
	}
	return executor.Lead(ctx)
}

func (s *Stacks) remover() removal.Remover {
	return removal.Remover{
		Store: s.store(), Cluster: s.cluster(), Networks: s.Networks, Copier: s.Copier, Contents: s.Direct(), Peers: s.Peers,
		RemoveStack: s.StackRemove,
	}
}

func (s *Stacks) cluster() clusterstate.Reader {
	return clusterstate.Reader{Services: s.Services, Witnesses: s.Witnesses}
}

func (s *Stacks) records() *records.Store {
	return &records.Store{Log: s.Log, Services: s.Services.Control}
}

func (s *Stacks) store() store.Store { return s.Services.Store }

// CatchUp returns once this host's copy of the store has every change so far. It precedes the answers that a user acts on, and that write
// nothing: a manager that is cut off would give them from its outdated copy. operation is as for Update.
func (s *Stacks) CatchUp(ctx context.Context, operation string) error {
	if err := s.Services.CheckFollows(operation); err != nil {
		return err
	}

	cluster := s.Services.Cluster
	ctx, cancel := cluster.WithLeader(ctx)
	defer cancel()

	// Any read from the leader waits for the local copy.
	if _, _, err := store.Get(ctx, s.store(), object.KeyNames, store.ReadFromLeader); err != nil {
		return cluster.Explain(operation, err)
	}
	return nil
}

// openLogs decrypts the logs of a rollout's failed replicas. rollout may be nil.
func (s *Stacks) openLogs(rollout *api.StackRollout) {
	if rollout == nil {
		return
	}
	for _, entry := range slices.Concat(rollout.Services, rollout.Undone) {
		if failure := entry.Failure; failure != nil && failure.SealedLog != nil {
			log, _ := s.Services.Sealer.Open(failure.SealedLog) // without the key, the reason has to do
			failure.Log = string(log)
			failure.SealedLog = nil
		}
	}
}
