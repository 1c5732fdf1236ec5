package reach

import (
	"cmp"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
)

// Movable returns an error unless an operator may give a host the addresses of now in place of those of was.
func Movable(was, now node.Node, nodes map[node.ID]node.Node) error {
	switch {
	case !was.Addr.IsValid():
		return fmt.Errorf("this host is in no cluster: `minictl cluster init` and `minictl cluster join` take --advertise-addr: %w",
			errdefs.ErrFailedPrecondition)
	case was.DialOut:
		return fmt.Errorf("this host only dials out, and follows its address by itself: to have it dialled, let it leave and join again: %w",
			errdefs.ErrFailedPrecondition)
	}

	for id, n := range nodes {
		if id != was.ID && !n.DialOut && n.Addr == now.Addr {
			return fmt.Errorf("that is the address of %s; if that node is gone, remove it with `minictl node rm`: %w", n.Name, errdefs.ErrAlreadyExists)
		}
	}

	if len(nodes) == 1 { // it may change its IP family
		was = now
	}
	return cmp.Or(now.Check(), Admissible(now, was, nodes))
}
