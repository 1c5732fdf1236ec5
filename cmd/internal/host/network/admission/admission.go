// Package admission validates the endpoint records that workers publish. Records bypass the store, and a worker may be
// compromised. So each record is checked against the address leases and tasks in this host's copy of the store.
//
// Records are stored as they arrived, and are validated when read, by the pure functions in validate.go and names.go. A
// record may arrive before its lease or task, so a verdict can change later; follow.go applies such changes.
package admission

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// Cluster knows this host and the other members.
type Cluster interface {
	ID() string
	Epoch() string
	Self() cluster.Node
	Members() []cluster.Member
	ScaleTimeout(onLAN time.Duration) time.Duration
}

// Records holds the endpoint records of all hosts, as their owners have published them.
type Records interface {
	Records(network string) []cluster.Owned
	// WorkerNetworks returns the networks on which other hosts that are workers have records.
	WorkerNetworks() []string
}

// Takeover is the state of a cluster that was recovered without some of its hosts.
type Takeover interface {
	// RecoveryPending reports whether hosts may have addresses that the store does not know yet.
	RecoveryPending() bool
}

// Config holds the dependencies of a [Validator].
type Config struct {
	Log      *slog.Logger
	Cluster  Cluster
	Records  Records
	Store    store.Store
	Takeover Takeover
	Firewall Firewall
	Format   format.Record // of a store that has had all migrations

	// CatchUp waits until this host's copy of the store has all that is committed. It fails if no leader answers in time.
	CatchUp func(ctx context.Context) error
}

// Validator filters the members' endpoint records for all readers on this host.
type Validator struct {
	cfg            Config
	wake           wait.Wakeup
	blockedTunnels blockedTunnels

	mu           sync.Mutex
	facts        *facts                  // nil until there is a worker
	results      map[string]cachedResult // by network: the result that Records last returned
	stale        map[string]bool         // networks whose verdicts have changed since Run applied them
	storeChanged chan struct{}           // closed when the store changes
}

// cachedResult is the result of validating a network's records. It is valid until the facts or the records change.
type cachedResult struct {
	facts               *facts
	published, accepted []cluster.Owned
	verdicts            []verdict
	violations          map[violation]violationState
}

// violationState records when a violation first arose, and whether it has been logged.
type violationState struct {
	since  time.Time
	logged bool
}

// New returns the Validator of a host.
func New(cfg Config) *Validator {
	return &Validator{
		cfg:          cfg,
		wake:         wait.NewWakeup(),
		results:      map[string]cachedResult{},
		stale:        map[string]bool{},
		storeChanged: make(chan struct{}),
	}
}

// Records returns a network's endpoints on all hosts, sorted by address. Workers' invalid records are trimmed or
// dropped.
func (v *Validator) Records(network string) []cluster.Owned {
	published := v.cfg.Records.Records(network)
	if !slices.ContainsFunc(published, func(r cluster.Owned) bool { return r.Worker }) {
		return published
	}

	v.mu.Lock()
	defer v.mu.Unlock()

	if f, last := v.current(), v.results[network]; last.facts != f || !reflect.DeepEqual(last.published, published) {
		now := cachedResult{facts: f, published: published}
		now.accepted, now.verdicts = f.validate(network, v.cfg.Cluster.Self().ID, published)
		v.storeResult(network, now)
	}
	return slices.Clone(v.results[network].accepted)
}

// storeResult replaces a network's cached result. If the verdicts have changed, Run applies the network again. v.mu
// must be held.
func (v *Validator) storeResult(network string, now cachedResult) {
	last := v.results[network]

	now.violations = map[violation]violationState{}
	for _, verdict := range now.verdicts {
		if state, known := last.violations[verdict.violation]; known {
			now.violations[verdict.violation] = state
		} else if verdict.why != "" {
			now.violations[verdict.violation] = violationState{since: time.Now()}
		}
	}

	v.results[network] = now
	if !reflect.DeepEqual(now.verdicts, last.verdicts) {
		v.stale[network] = true
		v.wake.Send()
	}
}
