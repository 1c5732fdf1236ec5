// Package core holds what all components of a cluster share: the configuration, the objects of the lower layers, the
// operation lock, and the checks with which commands begin.
package core

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/feature/clocks"
	"github.com/minictl/minictl/cluster/feature/clones"
	"github.com/minictl/minictl/cluster/feature/endpointsync"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
)

// Env is the environment of every component. Package cluster creates one Env and passes it to each constructor.
type Env struct {
	Config     *Config
	Log        *slog.Logger
	Ops        *Operations
	Local      *local.Host              // this host's key, its saved state (cluster.json) and its table of nodes
	Peers      *peers.Peers             // the control port, and which members are alive
	LocalStore *replica.LocalStore      // this host's copy of the cluster's store, with its leader and voters
	Store      store.Store              // reads and writes the keys of LocalStore
	Endpoints  *endpointsync.Replicator // the records of all containers' network endpoints
	Clocks     *clocks.Watch            // compares the members' clocks
	Clones     *clones.Guard            // detects machines that were started from a copy of a member's disk
}

// RequireManager returns an error that names the managers if this host is a worker. The message begins with action.
func (e *Env) RequireManager(action string) error {
	if !e.Local.Self().IsWorker() {
		return nil
	}

	var names []string
	for _, id := range e.Local.Managers() {
		names = append(names, e.Local.NameOf(id))
	}
	slices.Sort(names)
	return fmt.Errorf("%s: %s is a worker: that takes a manager, such as %s: %w",
		action, e.Local.Self().Name, strings.Join(names, " or "), errdefs.ErrFailedPrecondition)
}

// RequireRaft returns an error if an external store, such as etcd, replaces raft. verb names the refused command.
func (e *Env) RequireRaft(verb string) error {
	if e.Config.External == nil {
		return nil
	}
	return fmt.Errorf("%s cluster: this host's daemon was started with --cluster-store %s.\n"+
		"Managers join by starting with that flag. For a cluster without that store, start the daemon without the flag.\n"+
		"To add a worker:\n    minictl cluster token --role worker: %w",
		verb, e.Config.External.Name, errdefs.ErrFailedPrecondition)
}

// RequireNotClone returns an error if this machine may have been started from a copy of a member's disk. Such a clone has
// the member's key, but must not write the member's record.
func (e *Env) RequireNotClone() error {
	state := e.Local.State()
	if state.Standing != machine.Host {
		return errdefs.ErrFailedPrecondition.WithMessage(state.Standing.Explain(state.Self.Name))
	}
	return nil
}

// RequireStandalone returns an error if this host has already created or joined a cluster. verb names the refused command.
func (e *Env) RequireStandalone(verb string) error {
	state := e.Local.State()
	if !state.Clustered {
		return nil
	}
	if err := e.RequireNotClone(); err != nil {
		return fmt.Errorf("%s cluster: %w", verb, err)
	}
	if state.Leaving {
		return fmt.Errorf("%s cluster: this host is still leaving cluster %s, since its daemon ended in the middle of that: "+
			"try again in a moment, or run `minictl cluster leave --force`: %w",
			verb, state.Cluster, errdefs.ErrUnavailable)
	}
	return fmt.Errorf("%s cluster: this host is a node of cluster %s already: run `minictl cluster leave` first: %w",
		verb, state.Cluster, errdefs.ErrFailedPrecondition)
}

// UsesExternalStore reports whether this host talks to an external store in place of raft. A worker never does.
func (e *Env) UsesExternalStore() bool { return e.Local.State().Store != "" }

// UsesFeed reports whether the local store is a feed: the filtered part of the store that managers stream to a worker.
// For a while after a promotion or demotion, the result differs from whether this host is a worker.
func (e *Env) UsesFeed() bool { return e.Local.State().Feed }
