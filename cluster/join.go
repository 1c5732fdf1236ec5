package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/contents"
	"github.com/minictl/minictl/cluster/gossip"
	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/statedir"
	"github.com/minictl/minictl/cluster/transport"
)

// JoinOptions name the cluster to join and this host's addresses in it.
type JoinOptions struct {
	Token  string
	Remote string // HOST or HOST:PORT of any member
	InitOptions
}

// opTimeout bounds an operation that depends on other hosts, such as a join after its admission.
const opTimeout = 20 * time.Second

// withTimeout returns a context that ends after limit or when Close is called.
func (c *Cluster) withTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	stop := context.AfterFunc(c.closing, cancel)
	return ctx, func() { stop(); cancel() }
}

// joinAttempts is how often a joining host tries to start gossip with the member that admitted it.
const joinAttempts = 5

// joinPause is the pause before a retry while there is no leader.
const joinPause = 200 * time.Millisecond

// Join makes this host a member of another cluster. On return it has the store and the endpoint records, and the
// cluster has its node record. Join is refused while this host has objects of its own, and rolls back on failure.
func (c *Cluster) Join(ctx context.Context, o JoinOptions) error {
	if err := c.begin("join"); err != nil {
		return err
	}
	defer c.op.Unlock()

	if err := c.errExternal("join"); err != nil {
		return err
	}
	if c.Clustered() {
		return c.errClustered("join")
	}

	tok, err := identity.ParseToken(o.Token)
	if err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}

	if err := tok.CheckExpiry(c.now()); err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}
	if err := contents.CheckEmpty(ctx, c.store); err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}

	self := o.node(c.Self())
	if err := self.Check(); err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}

	reply, cred, err := c.askAdmission(ctx, remoteAddr(o.Remote), tok, self)
	if err == nil && reply.Copy { // this machine is a clone of a member
		c.log.Warn("another host has this host's key; generating a new one", "was", self.ID)
		if err := c.closeOwn(ctx); err != nil {
			return errors.Join(fmt.Errorf("join cluster: %w", err), c.reopen())
		}
		if err := c.resetToSingle(); err != nil {
			return fmt.Errorf("join cluster: %w", err)
		}
		self.ID = c.Self().ID
		reply, cred, err = c.askAdmission(ctx, remoteAddr(o.Remote), tok, self)
		if err == nil && reply.Copy {
			err = fmt.Errorf("the member at %s reports a newly generated key as in use: %w", o.Remote, errdefs.ErrInternal)
		}
	}
	if err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}

	before := c.snapshotState()
	ctx, cancel := c.withTimeout(ctx, opTimeout)
	defer cancel()

	if err := c.enter(ctx, reply, cred); err != nil {
		return errors.Join(fmt.Errorf("join cluster: %w", err), c.undoJoin(before, reply.Member))
	}

	c.recordInterfaces()
	c.log.Info("joined cluster", "cluster", reply.Cluster, "nodes", len(reply.Nodes))
	return nil
}

// closeOwn closes the store of a cluster of one. It fails if a user has created something in it meanwhile.
func (c *Cluster) closeOwn(ctx context.Context) error {
	return errors.Join(c.closeBackend(), contents.CheckEmpty(ctx, c.replica()))
}

func remoteAddr(remote string) string {
	remote = strings.TrimSpace(remote)
	if _, _, err := net.SplitHostPort(remote); err == nil {
		return remote
	}
	return net.JoinHostPort(strings.Trim(remote, "[]"), strconv.Itoa(ControlPort))
}

// askAdmission authenticates the cluster by the token's digest, then presents the token's secret and a certificate
// request.
func (c *Cluster) askAdmission(
	ctx context.Context, addr string, tok identity.Token, self Node,
) (admitReply, *identity.Credentials, error) {
	fail := func(err error) (admitReply, *identity.Credentials, error) { return admitReply{}, nil, err }
	var invalid x509.CertificateInvalidError
	conn, err := transport.DialJoin(ctx, c.cfg.Wire, addr, tok.Digest, c.now())
	switch {
	case errors.Is(err, transport.ErrForeign):
		return fail(fmt.Errorf("this token is of another cluster than the one at %s, from before its authority was replaced, "+
			"or mistyped: run `minictl cluster token` there: %w",
			addr, errdefs.ErrPermissionDenied))
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fail(fmt.Errorf("the clocks of this host (%s) and of the member at %s are more than a day apart, "+
			"or its certificate has ended: set the clocks right: %w",
			c.now().Format(time.RFC3339), addr, err))
	case err != nil:
		return fail(fmt.Errorf("no member of a cluster answers at %s: is that its --advertise-addr, and is port 7946 (tcp and udp) open? %w",
			addr, err))
	}

	csr, err := c.node.Request()
	if err != nil {
		conn.Close()
		return fail(err)
	}

	client := rpc.NewClient(func(context.Context, string) (net.Conn, error) { return conn, nil })
	defer conn.Close()

	reply, err := rpc.Call[admitRequest, admitReply](ctx, client, "member", callAdmit,
		admitRequest{Secret: tok.Secret, Request: csr, Node: self}, false)
	if err != nil {
		return fail(err)
	}
	if reply.Copy {
		return reply, nil, nil
	}

	if err := reply.check(); err != nil {
		return fail(err)
	}

	cred, err := c.node.Credentials(reply.Certificate, reply.Authority)
	if err != nil {
		return fail(err)
	}
	if identity.Digest(cred.CA) != tok.Digest {
		return fail(fmt.Errorf("the member at %s presented one authority and signed with another: %w", addr, errdefs.ErrPermissionDenied))
	}

	cred, err = cred.Accepting(reply.Roots.Roots)
	return reply, cred, err
}

// enter replaces the cluster of one by the one that has admitted this host.
func (c *Cluster) enter(ctx context.Context, r admitReply, cred *identity.Credentials) error {
	if err := c.step("join-credentials", func() error { return cred.Save(c.dir.Identity()) }); err != nil {
		return err
	}
	if err := c.step("join-close", func() error { return c.closeOwn(ctx) }); err != nil {
		return err
	}
	if err := c.step("join-drop", func() error { return os.RemoveAll(c.dir.Raft()) }); err != nil {
		return err
	}

	if err := c.step("join-adopt", func() error { return c.adoptState(r) }); err != nil {
		return err
	}
	if err := c.step("join-listen", func() error { return c.startSession(cred) }); err != nil {
		return err
	}
	if err := c.step("join-replica", func() error { return c.reopenBackend(ctx, false) }); err != nil {
		return err
	}

	if err := c.step("join-settle", func() error { return c.completeJoin(ctx, pendingJoin{c.session(), c.replica(), r}) }); err != nil {
		return err
	}
	return c.cfg.Step("join-done")
}

// step runs do unless Config.Step fails the named step.
func (c *Cluster) step(name string, do func() error) error {
	if err := c.cfg.Step(name); err != nil {
		return err
	}
	return do()
}

func (c *Cluster) adoptState(r admitReply) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.ID == c.st.Self.ID })
	if i < 0 {
		return fmt.Errorf("the member's answer does not name this host: %w", errdefs.ErrInvalidArgument)
	}

	if err := c.ring.Add(r.Sealing...); err != nil {
		return err
	}

	c.st.Cluster, c.st.Epoch, c.st.Past, c.st.Clustered = r.Cluster, r.Epoch, r.Past, true
	c.st.Self, c.st.Keys, c.st.Nodes, c.st.Authority = r.Nodes[i], r.Keys, r.Nodes, r.Roots.Generation
	c.nodes = map[NodeID]Node{}
	for _, n := range r.Nodes {
		c.nodes[n.ID] = n
	}
	return c.dir.Save(c.st)
}

// completeJoin makes this host a learner, joins gossip and fetches the endpoint records.
func (c *Cluster) completeJoin(ctx context.Context, r pendingJoin) error {
	s, self := r.session, c.Self().ID
	var first, others []gossip.Peer
	for _, n := range r.Nodes {
		p := gossip.Peer{ID: string(n.ID), Addr: n.Addr}
		switch {
		case n.ID == r.Member:
			first = append(first, p)
		case n.ID != self && slices.Contains(r.Alive, n.ID):
			others = append(others, p)
		}
	}

	steps := []func() error{
		func() error {
			for {
				reply, err := rpc.Call[memberRequest, appliedBody](ctx, s.client, string(r.Member), callLearner, memberRequest{ID: self}, true)
				if err == nil {
					return r.backend.WaitApplied(ctx, reply.Index)
				}
				// Concurrent joins cause promotions, which may change the leader.
				if !errdefs.IsUnavailable(err) || c.session() != s {
					return err
				}
				select {
				case <-time.After(joinPause):
				case <-ctx.Done():
					return err
				}
			}
		},
		func() (err error) {
			for range joinAttempts { // a member on a busy host may take longer than gossip waits for a stream
				if _, err = s.gossip.Join(ctx, first); err == nil || ctx.Err() != nil || c.session() != s {
					break
				}
			}
			return err
		},
		func() error { // gossip would reach the others anyway, but direct contact is faster
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			s.gossip.Join(short, others)
			return nil
		},
		func() error { return c.presence.Fetch(ctx, s.client, r.Member, nil) },
	}

	errs := make(chan error, len(steps))
	for _, step := range steps {
		go func() { errs <- step() }()
	}

	var all []error
	for range steps {
		all = append(all, <-errs)
	}

	c.presence.ProbeUnseen(c.known()) // the fetch included the records of members that are down
	if err := errors.Join(all...); err != nil {
		return err
	}

	c.awaitNoticed(ctx, s, append(first, others...))
	return nil
}

// awaitNoticed waits until the others consider this host alive, so that their next Publish includes it. Slow members
// are skipped; their records arrive by gossip.
func (c *Cluster) awaitNoticed(ctx context.Context, s *session, others []gossip.Peer) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, p := range others {
		wg.Go(func() {
			if _, err := rpc.Call[struct{}, struct{}](ctx, s.client, p.ID, callMet, struct{}{}, true); err != nil {
				c.log.Debug("a member does not see this host yet", "node", p.ID, "err", err)
			}
		})
	}
	wg.Wait()
}

// undoJoin returns to a cluster of one after a failed Join. It asks the admitting member to delete the node record. If
// that fails, this host's next Join reuses the record.
func (c *Cluster) undoJoin(before statedir.State, member NodeID) error {
	if s := c.session(); s != nil {
		ctx, cancel := context.WithTimeout(c.ctx, callTimeout)
		_, err := rpc.Call[memberRequest, appliedBody](ctx, s.client, string(member), callForget, memberRequest{ID: c.Self().ID}, true)
		cancel()
		if err != nil {
			c.log.Warn("cannot undo the failed join on the admitting member", "node", member, "err", err)
		}
	}
	c.stopSession()
	c.closeBackend()
	before.Rejoining = c.Clustered() || contents.CheckEmpty(c.ctx, c.replica()) == nil // drop the replica, unless users have filled it
	c.restoreState(before)
	c.presence.DropRemote()
	return c.reopen()
}
