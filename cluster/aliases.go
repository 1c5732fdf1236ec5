package cluster

import (
	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/view"
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/cluster/feature/backup"
	"github.com/minictl/minictl/cluster/feature/endpointsync"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/membership"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/recovery"
	"github.com/minictl/minictl/cluster/replica"
)

// These aliases name the types that a Cluster takes and returns, so that its users need not know which layer declares each.
type (
	// Config configures a Cluster.
	Config = core.Config
	// External describes an external store that replaces raft.
	External = core.External
	// InitOptions hold the addresses with which a host creates, joins or restores a cluster.
	InitOptions = core.InitOptions
	// JoinOptions name the cluster to join and this host's addresses in it.
	JoinOptions = membership.JoinOptions

	// Status says whether the cluster can commit writes, as far as this host knows.
	Status = view.Status
	// Echo is the round-trip time and the packet loss on the path to a member.
	Echo = gossip.Echo

	// Record describes one container's endpoint on a network that spans hosts.
	Record = records.Record
	// Service is an endpoint's role in a service.
	Service = records.Service
	// Port is a port published on all hosts, with the number of containers that serve it on one host.
	Port = records.Port
	// Owned is a Record with the host that owns it, and that host's VXLAN address.
	Owned = endpointsync.Owned

	// RecoveryPlan describes the consequences of a recovery from a lost quorum. Each recovery starts a new epoch, a
	// generation of the cluster's store. Hosts in different epochs do not work together.
	RecoveryPlan = recovery.Plan
	// OtherEpoch is a member that is reachable but in another epoch.
	OtherEpoch = peers.OtherEpoch
	// Leftover is a stored object from an epoch that a host has abandoned. It has yet to be merged.
	Leftover = takeover.Leftover
	// Fork says that members have applied writes which the leader lacks.
	Fork = replica.Fork
	// Backup holds a cluster's store and the identity of the host that made the backup.
	Backup = backup.Backup
)

// The default ports for the members' own traffic, and for containers' traffic (VXLAN).
const (
	ControlPort  = core.ControlPort
	DataPathPort = core.DataPathPort
)

// How long LocalStore.WithLeader waits for a silent leader, which may only be busy.
const (
	ShortLeaderWait = core.ShortLeaderWait // for callers that have a fallback
	LongLeaderWait  = core.LongLeaderWait  // for callers that have no fallback
)
