package api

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
}

// HostedService counts the running replicas of a service, as seen from one host.
type HostedService struct {
	Name      string
	Movable   int // on the host, and an evacuation would move them
	Staying   int // on the host, and would stop with it
	Elsewhere int // on other hosts

	HasData   bool // a staying replica writes to a volume or to a path of the host
	NoRestart bool // the restart policy does not start a staying replica again
	Paused    bool // a user has paused a replica on the host
}
