package reach

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
)

// request asks a manager to connect back to a joining host, to find an address at which the host is reachable.
type request struct {
	Token   string     `json:"token"`  // the join token's secret
	Secret  secret     `json:"secret"` // signs the probes, by which managers recognize the host
	Node    node.Node  `json:"node"`
	From    netip.Addr `json:"from"`              // the source of this connection, before any NAT
	Guessed bool       `json:"guessed,omitempty"` // no operator has chosen Node.Addr, so it may be replaced
}

// verdict is the answer to a request.
type verdict struct {
	Public   netip.Addr  `json:"public,omitzero"`   // to advertise in place of the host's own address
	DialOut  bool        `json:"dialOut,omitempty"` // the host is unreachable, and must open all connections itself
	Managers []node.Node `json:"managers"`          // which the host must reach
}

// apply returns n with the addresses that the manager has found. A public address becomes the advertised one, and the
// host's own becomes the one to listen on (Bind). The address for containers' packets (DataPath) follows, unless it is
// a separate one.
func (v verdict) apply(n node.Node) node.Node {
	n.DialOut = n.DialOut || v.DialOut
	if !v.Public.IsValid() {
		return n
	}

	if n.DataPath == n.Addr.Addr() {
		n.DataPath, n.DataPathBind = v.Public, n.LocalDataPath()
	}
	n.Addr, n.Bind = netip.AddrPortFrom(v.Public, n.Addr.Port()), n.LocalAddr()
	return n
}

// joiner is a request, and where it came from.
type joiner struct {
	request
	seen netip.Addr // the connection's source as this manager sees it
}

// translated reports whether NAT has changed the source address of the host's connection.
func (j joiner) translated() bool { return j.From.IsValid() && j.From != j.seen }

func (j joiner) at(addr netip.AddrPort) target { return target{addr, j.seen, j.Secret} }

// serveDialBack finds the address by which this manager and the leader reach a joining host.
func (c *Checker) serveDialBack(ctx context.Context, r request) (verdict, error) {
	s, err := c.session()
	if err != nil {
		return verdict{}, err
	}
	if _, err := c.cfg.CheckToken(ctx, r.Token); err != nil {
		return verdict{}, err
	}

	self, j := c.cfg.Local.Self(), joiner{r, source(ctx)}
	if err := cmp.Or(r.Node.Check(), Admissible(r.Node, self, c.cfg.Local.Known())); err != nil {
		return verdict{}, err
	}

	v, err := c.locate(ctx, s.Transport, j)
	if err != nil {
		return verdict{}, err
	}
	j.Node = v.apply(j.Node)

	v.Managers = c.needed()
	for _, m := range v.Managers {
		if m.ID == self.ID || j.Node.DialOut {
			continue
		}

		failure, err := callDialJoiner.Do(ctx, s, m.ID, j.at(j.Node.Addr))
		switch {
		case err != nil:
			return verdict{}, fmt.Errorf("ask %s to dial %s: %s: %w", m.Name, j.Node.Name, err.Error(), errdefs.ErrUnavailable)
		case failure != "":
			return verdict{}, errUnreachedByOther(self, m, j.Node, failure)
		}
	}
	return v, nil
}

// source returns the caller's address in the form that node records use: not IPv4-mapped, and without a zone.
func source(ctx context.Context) netip.Addr { return rpc.Source(ctx).Unmap().WithZone("") }

// needed returns the managers that must be able to connect with a joining host: this one and the leader. If both only
// dial out, it adds a live manager that can be dialled, to represent the hosts outside their LAN.
func (c *Checker) needed() []node.Node {
	needed := []node.Node{c.cfg.Local.Self()}
	id, _ := c.cfg.Leader()
	if leader, ok := c.cfg.Local.Node(id); ok && id != needed[0].ID {
		needed = append(needed, leader)
	}

	dialable := func(n node.Node) bool { return !n.DialOut }
	live := c.cfg.Peers.LiveManagers()
	if i := slices.IndexFunc(live, dialable); i >= 0 && !slices.ContainsFunc(needed, dialable) {
		needed = append(needed, live[i])
	}
	return needed
}

// locate dials a joining host from here.
func (c *Checker) locate(ctx context.Context, tr *transport.Transport, j joiner) (verdict, error) {
	switch {
	case j.Node.DialOut:
		return verdict{}, nil
	case j.Guessed && j.translated():
		return c.locateBehindNAT(ctx, tr, j)
	}

	if err := c.probe(ctx, tr, j.at(j.Node.Addr), probeTimeout); err != nil {
		return verdict{}, errUnreached(c.cfg.Local.Self(), j, err)
	}
	return verdict{}, nil
}

// locateBehindNAT tries the address that the host is seen at, and its own. The first is preferred even if both work, since
// members accept its containers' packets only from the address in its record.
func (c *Checker) locateBehindNAT(ctx context.Context, tr *transport.Transport, j joiner) (verdict, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	own := make(chan error, 1)
	wg.Go(func() { own <- c.probe(ctx, tr, j.at(j.Node.Addr), natSilenceLimit) })

	failure := c.probe(ctx, tr, j.at(netip.AddrPortFrom(j.seen, j.Node.Addr.Port())), natSilenceLimit)
	switch {
	case failure == nil:
		return verdict{Public: j.seen}, nil
	case <-own == nil:
		return verdict{}, nil
	}

	v := verdict{DialOut: true}
	if obstacle := dialOutObstacle(v.apply(j.Node), c.cfg.Local.Known()); obstacle != "" {
		return verdict{}, errBehindRouter(c.cfg.Local.Self(), j.Node, failure, obstacle)
	}
	return v, nil
}

// serveDialJoiner probes a joining host for the manager that admits it. It returns why that failed, or "".
func (c *Checker) serveDialJoiner(ctx context.Context, t target) (failure string, err error) {
	s, err := c.session()
	if err != nil {
		return "", err
	}

	if err := c.probe(ctx, s.Transport, t, probeTimeout); err != nil {
		failure = err.Error()
	}
	return failure, nil
}
