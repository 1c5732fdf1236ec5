package api

import (
	"net/netip"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// ClusterInitRequest is the body of POST /cluster/init. Addresses may be an IP address or an interface's name; empty
// means the address that routes to the outside. An advertised address need not be on an interface.
type ClusterInitRequest struct {
	AdvertiseAddr string `json:"AdvertiseAddr,omitempty"`
	ListenAddr    string `json:"ListenAddr,omitempty"`   // default: AdvertiseAddr, if an interface has it
	DataPathAddr  string `json:"DataPathAddr,omitempty"` // default: AdvertiseAddr
	DataPathPort  uint16 `json:"DataPathPort,omitempty"` // UDP; default 4789
	// AddrPools are the ranges for overlay subnets (default 10.0.0.0/8). AddrPoolBits is the prefix length of each
	// subnet (default 24).
	AddrPools    []netip.Prefix `json:"AddrPools,omitempty"`
	AddrPoolBits int            `json:"AddrPoolBits,omitempty"`

	Settings swarm.Spec `json:"Settings,omitzero"`

	// Encrypt defaults to whether the data path's address is public. False allows plain text on public addresses, also later.
	Encrypt     *bool `json:"Encrypt,omitempty"`
	DataPathMTU int   `json:"DataPathMTU,omitempty"` // see ClusterUpdateRequest
}

// ClusterUpdateRequest is the body of POST /cluster/update. Fields that are left out change nothing.
type ClusterUpdateRequest struct {
	Encrypt    *bool `json:"Encrypt,omitempty"` // false calls off an unfinished switch, and allows plain text on public addresses
	RotateKeys bool  `json:"RotateKeys,omitempty"`
	// DataPathMTU is the largest IP packet that passes between the hosts, in bytes. 0 means their interfaces' MTU.
	DataPathMTU *int `json:"DataPathMTU,omitempty"`
	// FailoverDelay is how long a host may be silent before its replicas are replaced, in nanoseconds.
	FailoverDelay *time.Duration `json:"FailoverDelay,omitempty"`
	// FastPath lets overlay packets skip the hosts' IP stacks and firewalls.
	FastPath *bool `json:"FastPath,omitempty"`
}

// MaxFailoverDelay bounds ClusterUpdateRequest.FailoverDelay.
const MaxFailoverDelay = 24 * time.Hour

// MissedHeartbeats is the failover delay in periods of docker's --dispatcher-heartbeat, as in Swarm.
const MissedHeartbeats = 3

// ClusterUpdateProgress is the body of GET /cluster/update.
type ClusterUpdateProgress struct {
	Waiting []string `json:"Waiting"` // what keeps the last update from being complete, a sentence each
}

// ClusterInitResponse is the response of POST /cluster/init.
type ClusterInitResponse struct {
	NodeID      string       `json:"NodeID"`
	NodeName    string       `json:"NodeName"`
	Token       ClusterToken `json:"Token"`
	JoinCommand string       `json:"JoinCommand"`      // complete, to be pasted on another host
	Notice      string       `json:"Notice,omitempty"` // about addresses behind NAT, and about encryption that nobody has asked for
	Warnings    []string     `json:"Warnings,omitempty"`
}

// ClusterJoinRequest is the body of POST /cluster/join.
type ClusterJoinRequest struct {
	Token         string `json:"Token"`
	Remote        string `json:"Remote"` // HOST or HOST:PORT of any manager
	AdvertiseAddr string `json:"AdvertiseAddr,omitempty"`
	ListenAddr    string `json:"ListenAddr,omitempty"` // default: AdvertiseAddr, if an interface has it
	DataPathAddr  string `json:"DataPathAddr,omitempty"`
	DialOut       bool   `json:"DialOut,omitempty"` // the other members cannot dial this host

	Availability swarm.NodeAvailability `json:"-"` // from docker's request
}

// ClusterJoinResponse is the response of POST /cluster/join.
type ClusterJoinResponse struct {
	NodeID    string   `json:"NodeID"`
	NodeName  string   `json:"NodeName"`
	ClusterID string   `json:"ClusterID"`
	Nodes     int      `json:"Nodes"`
	NodeRole  NodeRole `json:"NodeRole,omitempty"`
	Notice    string   `json:"Notice,omitempty"` // a sentence about addresses behind NAT

	Warnings  []string `json:"Warnings,omitempty"`
	Unreached []string `json:"Unreached,omitempty"` // live hosts that do not answer through the tunnel, each as NAME (IP:PORT)
}

// ClusterToken is what a host needs to join.
type ClusterToken struct {
	Token string `json:"Token"`
	// Role is given to the hosts that join with the token.
	Role        swarm.NodeRole `json:"Role,omitempty"`
	Expires     time.Time      `json:"Expires"`
	JoinCommand string         `json:"JoinCommand,omitempty"` // complete, to be pasted on another host
}

// ClusterStatus is the body of GET /cluster/status.
type ClusterStatus struct {
	ClusterID string `json:"ClusterID"`
	Epoch     string `json:"Epoch"`
	State     string `json:"State"`              // "single" (no other host can join yet) or "cluster"
	Self      string `json:"Self"`               // node ID
	Protocol  int    `json:"Protocol,omitempty"` // between hosts, of the daemon that answers
	Leader    string `json:"Leader,omitempty"`
	Store     string `json:"Store,omitempty"` // address of the external store; empty with raft
	// StoreError says why the external store cannot be used, if it cannot.
	StoreError string `json:"StoreError,omitempty"`
	// Encryption is "on" once every host encrypts, "preparing" until then, and empty if nobody has asked for it.
	Encryption string `json:"Encryption,omitempty"`
	// PrivateOnly means that the cluster is not encrypted, and carries no containers' traffic to or from public addresses.
	PrivateOnly bool `json:"PrivateOnly,omitempty"`
	// LastContact is when this host last heard from another host as leader. It is zero if that has not happened since
	// the daemon started.
	LastContact time.Time           `json:"LastContact,omitzero"`
	Nodes       []ClusterNodeStatus `json:"Nodes"`
	Summary     []string            `json:"Summary"` // plain sentences: what the quorum needs, and who is missing
	// Fork is nil unless the cluster's state has gone back in time.
	Fork *ClusterFork `json:"Fork,omitempty"`
	// Standing is "copy" on a copy of the member Self, "waiting" on a machine that may be one, and otherwise empty.
	Standing string  `json:"Standing,omitempty"`
	Clones   []Clone `json:"Clones,omitempty"` // the running copies of members
	// Verdict summarizes the cluster's health in one line. Findings are the problems behind it, worst first.
	Verdict  string    `json:"Verdict,omitempty"`
	Findings []Finding `json:"Findings,omitempty"`
	// Risks says what each host's failure would interrupt. It is empty on a worker.
	Risks []HostRisk `json:"Risks,omitempty"`
	// Clocks lists the wrong clocks of this host and of the members that this host hears from.
	Clocks []WrongClock `json:"Clocks,omitempty"`
	// Copies has each named volume's newest snapshot. It is empty on a worker.
	Copies []VolumeCopyStatus `json:"Copies,omitempty"`
	// UncopiedPaths are the sources of the bind mounts that services write to, and that have no copies.
	UncopiedPaths []string `json:"UncopiedPaths,omitempty"`
	// Jobs lists the scheduled jobs. It is empty on a worker.
	Jobs []ScheduledJob `json:"Jobs,omitempty"`
	// Routes lists the names that the HTTPS proxies serve, and Edge has the proxies' settings. Both are empty on a worker.
	Routes []string     `json:"Routes,omitempty"`
	Edge   EdgeSettings `json:"Edge,omitzero"`
	// DNS has the domains in which the cluster keeps the routes' records.
	DNS []DNSDomainStatus `json:"DNS,omitempty"`
}

// ClusterFork says that members have applied changes which the leader, or the external store, lacks.
type ClusterFork struct {
	Hosts  []string `json:"Hosts"`  // the members that have the changes
	Halted bool     `json:"Halted"` // nothing changes until a history is chosen
	Cause  string   `json:"Cause"`
	Advice string   `json:"Advice"`
}

// ClusterNodeStatus is one row of ClusterStatus.
type ClusterNodeStatus struct {
	ID           string   `json:"ID"`
	Name         string   `json:"Name"`
	Addr         string   `json:"Addr,omitempty"`
	DataPathAddr string   `json:"DataPathAddr,omitempty"`
	Role         string   `json:"Role"` // voter, learner, witness, worker; etcd, consul or zk client; manager if a worker cannot tell
	NodeRole     NodeRole `json:"NodeRole,omitempty"`
	Status       string   `json:"Status"` // Ready, Down
	Leader       bool     `json:"Leader,omitempty"`
	Witness      bool     `json:"Witness,omitempty"`
	Endpoints    int      `json:"Endpoints"`
	Availability string   `json:"Availability,omitempty"` // drain or pause; empty if active
	// Awaited means that the node is Down, but not yet for the cluster's failover delay.
	Awaited bool `json:"Awaited,omitempty"`
	// Behind is how many log entries the node's replica lags, or nil if unknown.
	Behind  *uint64 `json:"Behind,omitempty"`
	Version string  `json:"Version,omitempty"`
	// OtherProtocol means that the node's daemon runs, but speaks another protocol than the one that answers.
	OtherProtocol bool `json:"OtherProtocol,omitempty"`

	DialOut bool  `json:"DialOut,omitempty"` // the node is behind a router that forwards no port
	Path    *Path `json:"Path,omitempty"`    // from the host that answers; nil for that host itself, and for a witness

	NAT    bool        `json:"NAT,omitempty"`    // other hosts see the node at an address that is not its own
	Tunnel *NodeTunnel `json:"Tunnel,omitempty"` // nil until the node has a WireGuard key
}

// Votes reports whether the node counts towards the quorum.
func (n ClusterNodeStatus) Votes() bool { return n.Role == "voter" || n.Role == "witness" }

// RoleText returns Role in the manual's words.
func (n ClusterNodeStatus) RoleText() string {
	switch n.Role {
	case "voter":
		return "manager"
	case "learner":
		return "manager, no vote"
	}
	return n.Role
}

// Path is how containers' packets get from one host to another.
type Path struct {
	Encrypted bool          `json:"Encrypted"`
	Down      bool          `json:"Down,omitempty"`      // the last probes were not answered
	Relay     string        `json:"Relay,omitempty"`     // name of the manager that forwards the packets; empty for a direct path
	RoundTrip time.Duration `json:"RoundTrip,omitempty"` // the median of recent probes, in nanoseconds; 0: none was answered
	Loss      float64       `json:"Loss"`                // the share of recent probes that was not answered, 0 to 1
}

// LabelSSH on a node is the address, ssh://USER@HOST, by which minictl node add has logged in to it.
const LabelSSH = "io.minictl.ssh"

// NodeRole says how far a node is trusted.
type NodeRole string

// The roles.
const (
	RoleManager NodeRole = "manager"
	RoleWorker  NodeRole = "worker"
)

// ClusterRoleRequest is the body of POST /cluster/role.
type ClusterRoleRequest struct {
	Node string         `json:"Node"` // name, ID or "self"
	Role swarm.NodeRole `json:"Role"`
}

// ClusterRoleResponse is the response of POST /cluster/role.
type ClusterRoleResponse struct {
	NodeID    string   `json:"NodeID"`
	NodeName  string   `json:"NodeName"`
	Was       NodeRole `json:"Was"`
	Confirmed bool     `json:"Confirmed"` // the node has fetched the cluster's state and keys, or erased them
}

// ClusterContainer is an element of the response of GET /cluster/containers.
type ClusterContainer struct {
	Host     string    `json:"Host"` // host name
	HostDown bool      `json:"HostDown,omitempty"`
	ID       string    `json:"ID"`
	Name     string    `json:"Name"`
	Image    string    `json:"Image"`
	State    string    `json:"State"`            // as in docker: running, exited, ...
	Health   string    `json:"Health,omitempty"` // healthy, unhealthy or starting; empty without a health check
	Since    time.Time `json:"Since,omitzero"`   // when it entered State
	Restarts int       `json:"Restarts"`
	ExitCode int       `json:"ExitCode"`
	Ports    []string  `json:"Ports,omitempty"`    // published ones, such as 8080→80
	Networks []string  `json:"Networks,omitempty"` // names
}

// ClusterRecoverRequest is the body of POST /cluster/recover.
type ClusterRecoverRequest struct {
	DryRun bool `json:"DryRun,omitempty"` // only describe the effects, or why it would be refused
}

// ClusterRecoverResponse describes the effects of a recovery and the resulting epoch.
type ClusterRecoverResponse struct {
	NodeID  string   `json:"NodeID,omitempty"` // empty: it was a dry run
	Epoch   string   `json:"Epoch"`
	Summary []string `json:"Summary"`
	Fork    bool     `json:"Fork,omitempty"` // the recovery chooses one of two histories, and Summary lists what differs
}

// ClusterRestoreRequest is the query of POST /cluster/restore, whose body is the output of GET /cluster/backup. Empty
// addresses default to those in the backup, if this host has them.
type ClusterRestoreRequest struct {
	AdvertiseAddr string
	ListenAddr    string
	DataPathAddr  string
	Encrypt       *bool // for the backup of an unencrypted cluster; see ClusterUpdateRequest
}

// ClusterRestoreResponse describes the identity that the host has assumed.
type ClusterRestoreResponse struct {
	NodeID    string    `json:"NodeID"`
	NodeName  string    `json:"NodeName"`
	ClusterID string    `json:"ClusterID"`
	Epoch     string    `json:"Epoch"`
	Made      time.Time `json:"Made"`             // when the backup was taken
	Missing   []string  `json:"Missing"`          // names of the other nodes in the backup
	Notice    string    `json:"Notice,omitempty"` // a sentence about addresses behind NAT
}

// ClusterRestorePlan is the response of POST /cluster/restore/plan, which takes the same request as a restore and changes nothing.
type ClusterRestorePlan struct {
	NodeID   string    `json:"NodeID"`
	NodeName string    `json:"NodeName"`
	Addr     string    `json:"Addr"`    // that this host would advertise
	Made     time.Time `json:"Made"`    // when the backup was taken
	Missing  []string  `json:"Missing"` // names of the other nodes in the backup
}

// ClusterRotation is the body of GET /cluster/ca.
type ClusterRotation struct {
	UnderWay bool     `json:"UnderWay"` // the certificate authority or the gossip key is being replaced
	Waiting  []string `json:"Waiting"`  // names of live nodes that have not completed the current step
}

// ClusterAcceptRequest is the body of POST /cluster/accept.
type ClusterAcceptRequest struct {
	Node string `json:"Node"` // name or ID
}

// ClusterFindResponse answers POST /cluster/find.
type ClusterFindResponse struct {
	Notice string `json:"Notice,omitempty"` // what happens next, if the node is in another partition
}

// ClusterFindRequest is the body of POST /cluster/find.
type ClusterFindRequest struct {
	Node string `json:"Node"` // name or ID
	Addr string `json:"Addr"` // the node's new address, with an optional port
}

// UpgradeBackupDir is where cluster upgrade leaves its backups on a manager. It is outside the data root, which a purge deletes.
const UpgradeBackupDir = "/var/backups/minictl"
