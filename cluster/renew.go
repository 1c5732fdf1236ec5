package cluster

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/transport"
	"github.com/minictl/minictl/cluster/trust"
)

// renewCheck is the interval between checks of the certificate's expiry.
const renewCheck = 12 * time.Hour

// renewAgain is the retry interval while another operation holds op.
const renewAgain = time.Minute

// renewed returns cred or, if it is outdated, new credentials, which it saves.
func (c *Cluster) renewed(cred *identity.Credentials, now time.Time) (*identity.Credentials, error) {
	next, generation, err := c.trust.Refresh(c.ctx, c.node, cred, now)
	if err != nil || next == nil {
		return cred, err
	}
	return next, c.saveCredentials(next, generation)
}

func (c *Cluster) saveCredentials(cred *identity.Credentials, generation uint64) error {
	if err := cred.Save(c.dir.Identity()); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.st.Authority == generation {
		return nil
	}
	c.st.Authority = generation
	return c.dir.Save(c.st)
}

// keepCertificate renews the certificate of a daemon that runs for months.
func (c *Cluster) keepCertificate(ctx context.Context) {
	next := time.NewTimer(renewCheck)
	defer next.Stop()

	for {
		select {
		case <-next.C:
		case <-ctx.Done():
			return
		}
		if !c.op.TryLock() {
			next.Reset(renewAgain)
			continue
		}
		next.Reset(renewCheck)
		if err := c.renewRunning(c.now()); err != nil {
			c.log.Warn("cannot renew certificate", "err", err)
		}
		c.op.Unlock()
	}
}

func (c *Cluster) renewRunning(now time.Time) error {
	s := c.session()
	if s == nil {
		return nil
	}
	next, err := c.renewed(s.tr.Credentials(), now)
	if err == nil {
		s.tr.SetCredentials(next)
	}
	return err
}

// renewVia handles a handshake that failed for lack of trust: the certificate expired while the machine was suspended,
// or the CA was rotated while it was down. It renews from the local replica and then through member via, if that is not
// empty.
func (c *Cluster) renewVia(ctx context.Context, via NodeID) {
	if !c.op.TryLock() {
		return // the next failed handshake retries
	}
	defer c.op.Unlock()

	s := c.session()
	if s == nil || ctx.Err() != nil {
		return
	}

	if err := c.renewRunning(c.now()); err != nil {
		c.log.Warn("cannot renew certificate", "err", err)
	}
	if via == "" {
		return
	}
	if err := c.askRenewal(ctx, s, via); err != nil {
		c.log.Debug("certificate not renewed", "node", via, "name", c.nameOf(via), "err", err)
	}
}

func (c *Cluster) askRenewal(ctx context.Context, s *session, via NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	csr, err := c.node.Request()
	if err != nil {
		return err
	}

	client := rpc.NewClient(func(ctx context.Context, id string) (net.Conn, error) { return s.tr.Dial(ctx, id, transport.Renew) })
	defer client.Close()

	own := c.snapshotState().Authority
	req := trust.RenewRequest{Request: csr, Generation: own}
	r, err := rpc.Call[trust.RenewRequest, trust.RenewReply](ctx, client, string(via), trust.CallRenew, req, true)
	if err != nil {
		return err
	}

	next, err := r.Credentials(c.node, own)
	if err != nil {
		return err
	}

	if err := c.saveCredentials(next, r.Roots.Generation); err != nil {
		return err
	}

	s.tr.SetCredentials(next)
	c.setKeys(r.Keys)
	c.log.Info("the cluster's authority was replaced while this host was away: certificate renewed", "node", via, "name", c.nameOf(via))
	return nil
}

// watchAuthority updates this host's credentials when the CAs in the store change.
func (c *Cluster) watchAuthority(batches <-chan []store.Event) {
	for batch := range batches {
		if !slices.ContainsFunc(batch, func(e store.Event) bool { return strings.HasPrefix(e.Pair.Key, keyspace.CA) }) {
			continue
		}
		c.op.Lock()
		if err := c.renewRunning(c.now()); err != nil && c.ctx.Err() == nil {
			c.log.Warn("cannot update credentials after a CA change", "err", err)
		}
		c.op.Unlock()
	}
}

func (c *Cluster) serveRenew(ctx context.Context, r trust.RenewRequest) (trust.RenewReply, error) {
	if err := c.checkAccepted(NodeID(rpc.Peer(ctx))); err != nil {
		return trust.RenewReply{}, err
	}
	return c.trust.ServeRenew(ctx, r)
}
