package object

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
)

// Network is a network that a spec can reference.
type Network struct {
	swarm.Network
	Global    bool       // cluster-wide, and so usable by services
	PerHost   bool       // usable too, but each host has its own, without services' names and addresses
	Unchanged store.Cond // holds while the network exists
}
