package node

// State is whether a member is up, as this host sees it. Package liveness decides it.
type State uint8

// The states, from the least alive to the most.
const (
	Down       State = iota // its host does not answer, or has been silent since its daemon last ran
	DaemonDown              // its host answers without a daemon of this protocol, or has not been probed yet
	Busy                    // its daemon is too slow for gossip
	Up
)

// Alive reports whether the member's daemon runs, and so is called and waited for.
func (s State) Alive() bool { return s >= Busy }

// HostUp reports whether the member's containers are taken to run.
func (s State) HostUp() bool { return s >= DaemonDown }
