package reach

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
)

var (
	// callDialBack asks a manager to connect back to the caller, a joining host that shows a join token.
	callDialBack = rpc.Call[request, verdict]{Name: "dial-back", Callers: rpc.Anyone}
	// callDialJoiner asks another manager to connect to that host too. The reply says why that failed, or is empty.
	callDialJoiner = rpc.Call[target, string]{Name: "dial-joiner", Callers: rpc.Managers, Idempotent: true}
	// callSeen asks a manager whether the public address of the caller, a member behind NAT, has changed.
	callSeen = rpc.Call[netip.AddrPort, sighting]{Name: "seen", Callers: rpc.Members, Idempotent: true}
)

// Config is what a Checker is built from.
type Config struct {
	Network transport.Network
	Log     *slog.Logger
	Local   *local.Host
	Peers   *peers.Peers

	Leader     func() (node.ID, bool)
	CheckToken func(ctx context.Context, secret string) (node.Role, error)
}

// Checker finds the addresses at which hosts can be reached. On a manager it connects back to the hosts that ask for
// that. On a host behind NAT it asks the managers whether the host's public address has changed.
type Checker struct {
	cfg   Config
	slots chan struct{} // a semaphore for dials to addresses other than the caller's own; see takeSlot

	mu     sync.Mutex
	looked map[node.ID]time.Time // when each member's callSeen last caused a dial, for the rate limit in mayLook
}

// New returns the Checker of a host.
func New(cfg Config) *Checker {
	return &Checker{cfg: cfg, slots: make(chan struct{}, maxStrays), looked: map[node.ID]time.Time{}}
}

// JoinHandlers returns the call for hosts that have only a join token.
func (c *Checker) JoinHandlers() rpc.Handlers {
	return rpc.Handlers{callDialBack.Handle(c.serveDialBack)}
}

// Handlers returns the calls for members.
func (c *Checker) Handlers() rpc.Handlers {
	return rpc.Handlers{
		callDialJoiner.Handle(c.serveDialJoiner),
		callSeen.Handle(c.serveSeen),
	}
}

// session returns this host's open control port. It fails on a worker, because only managers dial on request.
func (c *Checker) session() (*peers.Session, error) {
	s, self := c.cfg.Peers.Session(), c.cfg.Local.Self()

	switch {
	case self.IsWorker():
		return nil, fmt.Errorf("dial back: %s is a worker: %w", self.Name, errdefs.ErrPermissionDenied)
	case s == nil:
		return nil, fmt.Errorf("dial back: %s is not listening: %w", self.Name, errdefs.ErrUnavailable)
	}
	return s, nil
}
