package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/presence"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/sealing"
	"github.com/minictl/minictl/cluster/statedir"
	"github.com/minictl/minictl/cluster/takeover"
	"github.com/minictl/minictl/cluster/transport"
	"github.com/minictl/minictl/cluster/trust"
)

// hostView is the Cluster as the feature packages see it. It keeps their methods out of Cluster's API.
type hostView struct{ c *Cluster }

var (
	_ presence.Host   = hostView{}
	_ sealing.Members = hostView{}
	_ takeover.Host   = hostView{}
	_ trust.Host      = hostView{}
)

func (h hostView) Self() Node                { return h.c.Self() }
func (h hostView) Clustered() bool           { return h.c.Clustered() }
func (h hostView) Known() map[NodeID]Node    { return h.c.known() }
func (h hostView) Live() []Node              { return h.c.live() }
func (h hostView) NameOf(id NodeID) string   { return h.c.nameOf(id) }
func (h hostView) State() statedir.State     { return h.c.snapshotState() }
func (h hostView) Replica() takeover.Replica { return h.c.replica() }

func (h hostView) ChangeState(change func(*statedir.State)) error { return h.c.changeState(change) }

func (h hostView) Session() presence.Session {
	if s := h.c.session(); s != nil {
		return s
	}
	return nil
}

func (h hostView) Client() *rpc.Client {
	if s := h.c.session(); s != nil {
		return s.client
	}
	return nil
}

func (h hostView) Credentials() *identity.Credentials {
	if s := h.c.session(); s != nil {
		return s.tr.Credentials()
	}
	return nil
}

func (h hostView) Knock(ctx context.Context, id NodeID, timeout time.Duration) error {
	addr, ok := peers(h).Address(string(id))
	if !ok {
		return fmt.Errorf("node %s has no address", id)
	}
	return transport.Knock(ctx, h.c.cfg.Wire, h.Self().Addr.Addr(), addr.String(), timeout)
}
