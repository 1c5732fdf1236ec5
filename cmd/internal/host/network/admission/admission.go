// Package admission validates the endpoint records that workers publish. Records bypass the store, and a worker may be
// compromised. So each record is checked against the address leases and tasks in this host's copy of the store.
//
// Records are stored as they arrived, and are validated when read, by the pure functions in judge.go and names.go. A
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

	// CatchUp waits until this host's copy of the store has all that is committed. It fails if no leader answers in time.
	CatchUp func(ctx context.Context) error
}

// Validator filters the members' endpoint records for all readers on this host.
type Validator struct {
	cfg  Config
	wake wait.Wakeup
	bars bars

	mu      sync.Mutex
	facts   *facts            // nil until there is a worker
	rulings map[string]ruling // by network: the result that Records last returned
	stale   map[string]bool   // networks whose verdicts have changed since Run applied them
	news    chan struct{}     // closed when the store changes
}

// ruling is the cached result of validating a network's records. It is valid until the facts or the records change.
type ruling struct {
	facts          *facts
	said, believed []cluster.Owned // the records as published, and as accepted
	verdicts       []verdict
	doubts         map[objection]doubt
}

// doubt records when an objection first arose, and whether it has been logged.
type doubt struct {
	since  time.Time
	logged bool
}

// New returns the Validator of a host.
func New(cfg Config) *Validator {
	return &Validator{cfg: cfg, wake: wait.NewWakeup(), rulings: map[string]ruling{}, stale: map[string]bool{}, news: make(chan struct{})}
}

// Records returns a network's endpoints on all hosts, sorted by address. Workers' invalid records are trimmed or
// dropped.
func (v *Validator) Records(network string) []cluster.Owned {
	said := v.cfg.Records.Records(network)
	if !slices.ContainsFunc(said, func(r cluster.Owned) bool { return r.Worker }) {
		return said
	}

	v.mu.Lock()
	defer v.mu.Unlock()

	if f, last := v.current(), v.rulings[network]; last.facts != f || !reflect.DeepEqual(last.said, said) {
		now := ruling{facts: f, said: said}
		now.believed, now.verdicts = f.judge(network, v.cfg.Cluster.Self().ID, said)
		v.rule(network, now)
	}
	return slices.Clone(v.rulings[network].believed)
}

// rule replaces a network's ruling. If the verdicts have changed, Run applies the network again.
// v.mu must be held.
func (v *Validator) rule(network string, now ruling) {
	last := v.rulings[network]

	now.doubts = map[objection]doubt{}
	for _, is := range now.verdicts {
		if d, known := last.doubts[is.objection]; known {
			now.doubts[is.objection] = d
		} else if is.why != "" {
			now.doubts[is.objection] = doubt{since: time.Now()}
		}
	}

	v.rulings[network] = now
	if !reflect.DeepEqual(now.verdicts, last.verdicts) {
		v.stale[network] = true
		v.wake.Send()
	}
}
