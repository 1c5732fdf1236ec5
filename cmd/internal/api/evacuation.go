package api

// LabelEvacuated on a drained node says that `node evacuate` has drained it. Swarm's services then follow the rules that compose's
// do in any drain: replicas move whatever their restart policy, and jobs finish. The label is dropped when the drain ends.
const LabelEvacuated = "io.minictl.evacuated"

// IsEvacuated reports whether a node has that label.
func IsEvacuated(labels map[string]string) bool { return labels[LabelEvacuated] == "true" }

// Evacuation says how far a host is from being ready for a reboot. An evacuation moves the replicas that can start on another host
// before they stop. Unlike a drain, it leaves the others running, and ends by itself.
type Evacuation struct {
	// Services are the services that have running replicas on the host.
	Services []HostedService
	// Busy describes the work that a reboot would interrupt, such as "the deploy of shop".
	Busy []string
	// Moving names the services whose replicas are being evacuated or rebalanced.
	Moving []string
	// PeerNodes are the IDs of the other nodes on which a member of one of the host's replicated databases serves.
	PeerNodes []string `json:",omitempty"`
	// Runs are the host's tasks that end by themselves, and should not be interrupted.
	Runs []HostedRun `json:",omitempty"`
}

// HostedRun is a task of a job, or of a service that another waits for to complete, such as a migration.
type HostedRun struct {
	Service string // name
	Task    string // ID
}

// HostedService counts the running replicas of a service, as seen from one host.
type HostedService struct {
	Name      string
	Movable   int // on the host, and an evacuation would move them
	Staying   int // on the host, and would stop with it
	Elsewhere int // on other hosts
	// Project is set if a replica is movable, and the host is that of the service's compose project.
	Project string `json:",omitempty"`

	HasData   bool // a staying replica writes to a volume or to a path of the host
	NoRestart bool // the restart policy does not start a staying replica again
	Paused    bool // a user has paused a replica on the host
}
