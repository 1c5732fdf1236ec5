// Package alert tells people of the cluster's problems, and keeps the history of those problems.
//
// One manager, the sender, observes the cluster every few seconds. The sender is the live manager with the lowest ID, as each host
// sees it. That takes no election, so a cluster without a quorum has a sender, and a split cluster has one on each side.
//
//	plan      decides when an incident begins and ends, and which message is due
//	journal   the incidents, and which were sent to each alert (a destination of messages); every manager has a copy
//	channel   delivers a message to a URL
//
// The alerts themselves are in the cluster's store, with sealed URLs. The sender reads its own replica of the store.
package alert

import (
	"cmp"
	"context"
	"log/slog"
	"slices"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/channel"
)

// Cluster is this host's view of the members.
type Cluster interface {
	ID() string
	Self() node.Node
	Members() []node.Member
	Standing() machine.Standing
}

// Sealer encrypts with the keys that only managers have.
type Sealer interface {
	Seal(plain []byte) ([]byte, error)
	OpenWithin(ctx context.Context, sealed []byte) ([]byte, error)
}

// Config holds the dependencies of [Alerts].
type Config struct {
	Log     *slog.Logger
	File    string // the path of this host's copy of the journal
	Store   store.Store
	Sealer  Sealer
	Cluster Cluster
	Peers   rpc.Sender
	// Explain adds advice to the error of an action that needed a leader.
	Explain func(action string, err error) error
}

// Alerts is one host's part in alerting. It implements alertrouter.Backend.
type Alerts struct {
	cfg     Config
	journal *replica
	send    func(channel.Channel, context.Context, api.AlertMessage) error
}

// New loads this host's copy of the journal. The caller serves Handlers and calls Run.
func New(cfg Config) *Alerts {
	return &Alerts{cfg: cfg, journal: openReplica(cfg), send: channel.Channel.Send}
}

// Handlers returns the calls that this package serves.
func (a *Alerts) Handlers() rpc.Handlers {
	return rpc.Handlers{callSync.Handle(a.journal.serveSync), callDeliver.Handle(a.serveDeliver)}
}

// Sender returns the manager that observes the cluster and sends the messages, or "" if none is alive.
func (a *Alerts) Sender() node.ID {
	managers := a.managers()
	if len(managers) == 0 {
		return ""
	}
	return managers[0].ID
}

// managers returns the live hosts that have the journal, the sender first. A clone of a host's disk takes no part.
func (a *Alerts) managers() []node.Member {
	if a.cfg.Cluster.Standing() != machine.Host {
		return nil
	}

	managers := slices.DeleteFunc(a.cfg.Cluster.Members(), func(m node.Member) bool {
		return !m.Alive() || m.IsWorker() || m.Witness
	})
	slices.SortFunc(managers, func(a, b node.Member) int { return cmp.Compare(a.ID, b.ID) })
	return managers
}
