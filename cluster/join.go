package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/reach"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/replica"
)

// JoinOptions name the cluster to join and this host's addresses in it.
type JoinOptions struct {
	Token  string
	Remote string // HOST or HOST:PORT of any manager

	// Availability is the node's first; see NodeSpec.
	Availability string

	// Guessed means that no operator has chosen Advertise. Behind NAT the host then advertises its public address, or only dials out.
	Guessed bool

	InitOptions

	rejoin *readmit.Request // see Recovery.Return
}

// Join makes this host a member of another cluster. On return it has its share of the store and the endpoint records, and the
// cluster has its node record. Join is refused while this host has objects of its own, and rolls back on failure.
func (ms *Membership) Join(ctx context.Context, o JoinOptions) error {
	if err := ms.ops.begin("join"); err != nil {
		return err
	}
	defer ms.ops.unlock()

	if err := ms.cfg.errExternal("join"); err != nil {
		return err
	}
	if ms.local.Clustered() {
		return errClustered("join", ms.local.State())
	}

	tok, err := identity.ParseToken(o.Token)
	if err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}

	if err := ms.cfg.Kinds.CheckEmpty(ctx, ms.store); err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}

	self := o.node(ms.local.Self())
	if err := self.Check(); err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}

	reply, cred, err := ms.awaitAdmission(ctx, o, tok, self)
	if err == nil && reply.Copy { // this machine is a clone of a member
		ms.log.Warn("another host has this host's key; generating a new one", "was", self.ID)
		if err := ms.closeOwn(ctx); err != nil {
			return errors.Join(fmt.Errorf("join cluster: %w", err), ms.lifecycle.reopen())
		}
		if err := ms.lifecycle.resetToSingle(); err != nil {
			return fmt.Errorf("join cluster: %w", err)
		}
		self.ID = ms.local.Self().ID
		reply, cred, err = ms.awaitAdmission(ctx, o, tok, self)
		if err == nil && reply.Copy {
			err = fmt.Errorf("the member at %s reports a newly generated key as in use: %w", o.Remote, errdefs.ErrInternal)
		}
	}
	if err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}

	before := ms.local.State()
	ctx, cancel := ms.ops.withTimeout(ctx, joinTimeout)
	defer cancel()

	if err := ms.enter(ctx, reply, cred); err != nil {
		return errors.Join(fmt.Errorf("join cluster: %w", err), ms.undoJoin(before, reply.Member, remoteAddr(o.Remote)))
	}

	ms.addresses.recordInterfaces()
	ms.log.Info("joined cluster", "cluster", reply.Cluster, "nodes", len(reply.Nodes))
	return nil
}

// closeOwn closes the store of a cluster of one. It fails if a user has created something in it meanwhile.
func (ms *Membership) closeOwn(ctx context.Context) error {
	return errors.Join(ms.replica.CloseBackend(), ms.cfg.Kinds.CheckEmpty(ctx, ms.replica.Backend()))
}

func remoteAddr(remote string) string {
	remote = strings.TrimSpace(remote)
	if _, _, err := net.SplitHostPort(remote); err == nil {
		return remote
	}
	return net.JoinHostPort(strings.Trim(remote, "[]"), strconv.Itoa(ControlPort))
}

// awaitAdmission asks again while the member answers that it has no leader: other hosts' joins may have caused an
// election. An address where nobody answers fails at once.
func (ms *Membership) awaitAdmission(
	ctx context.Context, o JoinOptions, tok identity.Token, self Node,
) (reply admitReply, cred *identity.Credentials, err error) {
	ctx, end := ms.ops.withTimeout(ctx, joinTimeout) // for a member that stalls; the last try outlasts the retries
	defer end()
	retries, cancel := ms.ops.withTimeout(ctx, opTimeout)
	defer cancel()

	leaderless := func(err error) bool {
		var answer *rpc.Error
		return errors.As(err, &answer) && errdefs.IsUnavailable(answer)
	}
	err = retry(retries, leaderless, func() (err error) {
		reply, cred, err = ms.askAdmission(ctx, o, tok, self)
		return err
	})
	return reply, cred, err
}

// askAdmission authenticates the cluster by the token's digest, has this host dialled back, and then sends its record with
// the token's secret and a certificate request.
func (ms *Membership) askAdmission(
	ctx context.Context, o JoinOptions, tok identity.Token, self Node,
) (admitReply, *identity.Credentials, error) {
	fail := func(err error) (admitReply, *identity.Credentials, error) { return admitReply{}, nil, err }
	addr := remoteAddr(o.Remote)

	csr, err := ms.local.Key().Request()
	if err != nil {
		return fail(err)
	}

	conn, client, err := ms.dialManager(ctx, addr, tok)
	if err != nil {
		return fail(err)
	}
	defer client.Close()
	defer conn.Close()

	trial := reach.Join{Network: ms.cfg.Network, Token: tok, Self: self, Guessed: o.Guessed, Conn: conn, Client: client}
	if self, err = trial.Try(ctx); err != nil {
		return fail(err)
	}

	r := admitRequest{Secret: tok.Secret, Request: csr, Node: self, Availability: o.Availability, Rejoin: o.rejoin}
	reply, err := callAdmit.Do(ctx, client, "member", r)
	if err != nil {
		return fail(err)
	}
	if reply.Copy {
		return reply, nil, nil
	}

	if err := reply.check(); err != nil {
		return fail(err)
	}

	cred, err := reply.credentials(ms.local.Key())
	if err != nil {
		return fail(err)
	}
	if identity.Digest(cred.CA) != tok.Digest {
		return fail(fmt.Errorf("the member at %s presented one authority and signed with another: %w", addr, errdefs.ErrPermissionDenied))
	}
	return reply, cred, nil
}

// dialManager connects to the manager at addr, which must be of the token's cluster. The caller closes both results.
func (ms *Membership) dialManager(ctx context.Context, addr string, tok identity.Token) (net.Conn, *rpc.Client, error) {
	fail := func(err error) (net.Conn, *rpc.Client, error) { return nil, nil, err }

	conn, err := transport.DialJoin(ctx, ms.cfg.Network, addr, tok.Digest)
	switch {
	case errors.Is(err, transport.ErrForeign):
		return fail(fmt.Errorf("this token is of another cluster than the one at %s, from before its authority was replaced, "+
			"or mistyped: run `minictl cluster token` there, with `--role worker` for a worker: %w",
			addr, errdefs.ErrPermissionDenied))
	case errors.Is(err, transport.ErrWorker):
		return fail(fmt.Errorf("the host at %s is a worker, and was not sent the token: join through a manager, "+
			"with the command that `minictl cluster token` prints there: %w", addr, errdefs.ErrFailedPrecondition))
	case err != nil:
		_, port, _ := net.SplitHostPort(addr)
		return fail(fmt.Errorf("no member of a cluster answers at %s: is that its --advertise-addr, and is port %s (tcp and udp) open to %s? %w",
			addr, port, ms.local.Self().Name, err))
	}

	var used atomic.Bool
	client := rpc.NewClient(func(ctx context.Context, _ NodeID) (net.Conn, error) {
		if used.Swap(true) { // on a busy host, net/http may close it between two calls
			return transport.DialJoin(ctx, ms.cfg.Network, addr, tok.Digest)
		}
		return conn, nil
	}, nil)
	return conn, client, nil
}

// enter replaces the cluster of one by the one that has admitted this host.
func (ms *Membership) enter(ctx context.Context, r admitReply, cred *identity.Credentials) error {
	if err := ms.cfg.step("join-credentials", func() error { return cred.Save(ms.local.Dir().Identity()) }); err != nil {
		return err
	}
	if err := ms.cfg.step("join-close", func() error { return ms.closeOwn(ctx) }); err != nil {
		return err
	}
	if err := ms.cfg.step("join-drop", func() error { return os.RemoveAll(ms.local.Dir().Raft()) }); err != nil {
		return err
	}

	if err := ms.cfg.step("join-adopt", func() error { return ms.adoptState(r) }); err != nil {
		return err
	}
	if err := ms.cfg.step("join-listen", func() error { return ms.server.startSession(cred) }); err != nil {
		return err
	}
	if err := ms.cfg.step("join-replica", func() error { return ms.replica.Reopen(ctx, false) }); err != nil {
		return err
	}

	if err := ms.cfg.step("join-settle", func() error {
		return ms.lifecycle.completeJoin(ctx, pendingJoin{ms.peers.Session(), ms.replica.Backend(), r})
	}); err != nil {
		return err
	}
	return ms.cfg.Step("join-done")
}

func (ms *Membership) adoptState(r admitReply) error {
	self, ok := r.node(ms.local.Self().ID)
	if !ok {
		return fmt.Errorf("the member's answer does not name this host: %w", errdefs.ErrInvalidArgument)
	}

	if err := ms.ring.Add(r.Sealing...); err != nil {
		return err
	}

	return ms.local.Adopt(func(st *statedir.State) {
		st.Cluster, st.Epoch, st.Past, st.Clustered = r.Cluster, r.Epoch, r.Past, true
		st.Self, st.Keys, st.Nodes, st.Authority = self, r.Keys, r.Nodes, r.Roots.Generation
		st.Feed, st.NodesRev = self.IsWorker(), r.Rev
	})
}

// undoJoin returns to a cluster of one after a failed Join. It asks the admitting member to delete the node record, at
// the address that is known to work. If that fails, this host's next Join reuses the record.
func (ms *Membership) undoJoin(before statedir.State, member NodeID, addr string) error {
	if s := ms.peers.Session(); s != nil {
		ctx, cancel := context.WithTimeout(ms.ops.ctx, callTimeout)
		client := rpc.NewClient(func(ctx context.Context, id NodeID) (net.Conn, error) {
			return s.Transport.DialAddr(ctx, string(id), addr, transport.RPC)
		}, nil)
		err := replica.AskForget(ctx, client, member, ms.local.Self().ID)
		cancel()
		client.Close()
		if err != nil {
			ms.log.Warn("cannot undo the failed join on the admitting member", "node", member, "err", err)
		}
	}
	ms.peers.StopSession()
	ms.replica.CloseBackend()

	// Drop the replica, unless users have filled it.
	before.Rejoining = ms.local.Clustered() || ms.cfg.Kinds.CheckEmpty(ms.ops.ctx, ms.replica.Backend()) == nil
	ms.local.SetState(before)
	ms.presence.DropRemote()
	return ms.lifecycle.reopen()
}
