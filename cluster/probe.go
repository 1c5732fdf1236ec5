package cluster

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/transport"
)

// ProbeToken distinguishes the probes of different members.
type ProbeToken = transport.ProbeToken

// Reach opens and closes a new connection to a member, including the handshake.
func (c *Cluster) Reach(ctx context.Context, node NodeID) error {
	s := c.session()
	if s == nil {
		return errNotListening("reach", node)
	}
	conn, err := s.tr.Dial(ctx, string(node), transport.RPC)
	if err != nil {
		return err
	}
	return conn.Close()
}

// SendProbe sends one packet to a member's gossip port.
func (c *Cluster) SendProbe(node NodeID, token ProbeToken) error {
	s := c.session()
	if s == nil {
		return errNotListening("probe", node)
	}
	return s.tr.SendProbe(string(node), token)
}

// HearProbes calls heard for each probe with this token until stop is called. heard must not block.
func (c *Cluster) HearProbes(token ProbeToken, heard func()) (stop func()) {
	s := c.session()
	if s == nil {
		return func() {}
	}
	return s.tr.HearProbes(token, heard)
}

func errNotListening(verb string, node NodeID) error {
	return fmt.Errorf("%s node %s: this host is not listening: %w", verb, node, errdefs.ErrUnavailable)
}
