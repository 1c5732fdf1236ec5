package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
)

// Roles promotes and demotes nodes.
type Roles struct {
	*layers
	roster *roster
	own    *ownRole

	turn chan struct{} // held by the leader for one change; a channel for the reason given at operations.turn
}

type roleRequest struct {
	ID   NodeID `json:"id"`
	Role Role   `json:"role"`
}

// ErrLastManager refuses a demotion that would leave no manager.
var ErrLastManager = errdefs.ErrFailedPrecondition.WithMessage("attempting to demote the last manager of the swarm: promote another host first")

// confirmTimeout bounds the wait for a node to take up its new role.
const confirmTimeout = 10 * time.Second

// Set makes a node a Manager or a Worker. When it returns, the leader treats the node accordingly. confirmed reports that
// the node has also fetched the store or erased it. Otherwise it does so as soon as it hears of the change.
//
// A demotion revokes the join tokens, and the next secret gets a new key. The node has also known the CA's key; see
// Trust.Exposed.
func (rs *Roles) Set(ctx context.Context, id NodeID, role Role) (confirmed bool, err error) {
	if err := rs.Check(id, role); err != nil {
		return false, err
	}

	change, cancel := rs.ops.withTimeout(ctx, opTimeout)
	defer cancel()

	var table replica.Nodes
	began, epoch := time.Now(), rs.local.State().Epoch
	led := func(err error) bool { // a leader that demotes itself hands over first
		_, ok := rs.replica.Leader()
		return errdefs.IsUnavailable(err) && (ok || time.Since(began) < LongLeaderWait)
	}
	err = retry(change, led, func() (err error) {
		table, err = rs.askLeader(change, roleRequest{id, role})
		return err
	})
	if err != nil {
		return false, err
	}

	rs.roster.setNodes(epoch, table)
	return rs.tell(ctx, id, table) == nil, nil
}

// Check returns the error with which Set would be refused, going by the local node table.
func (rs *Roles) Check(id NodeID, role Role) error {
	if err := checkRole(rs.local.Known(), id, role, rs.local.State()); err != nil || role != Worker {
		return err
	}
	return rs.peers.CheckSpare(id)
}

func checkRole(nodes map[NodeID]Node, id NodeID, role Role, st statedir.State) error {
	external := st.Store
	refuse := func(format string, args ...any) error {
		return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf(format, args...))
	}

	n, here := nodes[id]
	switch {
	case role != Manager && role != Worker:
		return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("invalid role %q: want manager or worker", role))
	case !here:
		return errdefs.ErrNotFound.WithMessage(fmt.Sprintf("node %s not found", id))
	case n.IsWorker() == (role == Worker):
		return nil
	case external != "" && role == Manager:
		return refuse("%s needs the store's credentials to be a manager: run `minictl cluster leave` on it, "+
			"and start its daemon with --cluster-store %s", n.Name, external)
	case external != "":
		return refuse("%s has the store's credentials, which only you can take away: run `minictl cluster leave` on it, start its "+
			"daemon without --cluster-store, change the credentials, and join it by `minictl cluster token --role worker`", n.Name)
	case role == Manager:
		return nil
	case n.Witness:
		return refuse("%s is a witness, which does nothing but vote: to be rid of it, run `minictl cluster leave` on it", n.Name)
	case len(otherManagers(nodes, id)) == 0:
		return ErrLastManager
	}
	return checkWorkersKnown(nodes, st.Self)
}

// otherManagers returns the other hosts on which users can manage the cluster.
func otherManagers(nodes map[NodeID]Node, id NodeID) (out []NodeID) {
	for _, n := range nodes {
		if n.ID != id && !n.Witness && (n.Role == Manager || n.Role == "") {
			out = append(out, n.ID)
		}
	}
	return out
}

// checkWorkersKnown returns an error unless all managers can keep a worker to its rights.
func checkWorkersKnown(nodes map[NodeID]Node, self Node) error {
	others := maps.Clone(nodes)
	delete(others, self.ID) // its record lags for a moment after its upgrade
	return node.Require(others, node.FeatureWorkers, "a worker")
}

func (rs *Roles) askLeader(ctx context.Context, r roleRequest) (replica.Nodes, error) {
	if rs.replica.Leads() {
		return rs.serveRole(ctx, r)
	}

	leader, ok := rs.replica.Leader()
	s := rs.peers.Session()
	if !ok || s == nil {
		return replica.Nodes{}, errNoLeader
	}
	return callRole.Do(ctx, s, leader, r)
}

var errNoLeader = fmt.Errorf("change a node's role: no leader answers: %w", errdefs.ErrUnavailable)

// serveRole changes a role on the leader, and returns the node table that results.
func (rs *Roles) serveRole(ctx context.Context, r roleRequest) (replica.Nodes, error) {
	select {
	case rs.turn <- struct{}{}:
		defer func() { <-rs.turn }()
	case <-ctx.Done():
		return replica.Nodes{}, ctx.Err()
	}

	for rs.replica.Leads() {
		epoch := rs.local.State().Epoch
		table, err := rs.replica.Nodes(ctx, true)
		if err != nil {
			return table, err
		}

		nodes := node.DecodeAll(table.Pairs, rs.log)
		if nodes[r.ID].Role == r.Role {
			rs.roster.setNodes(epoch, table)
			return table, nil
		}

		err = checkRole(nodes, r.ID, r.Role, rs.local.State())
		if err == nil {
			err = rs.commit(ctx, nodes[r.ID], r.Role)
		}
		if err != nil && !errdefs.IsConflict(err) && rs.replica.Leads() {
			return replica.Nodes{}, err
		}
	}
	return replica.Nodes{}, errNoLeader
}

// commit changes n's role, unless n is this host, which only stops leading.
func (rs *Roles) commit(ctx context.Context, n Node, role Role) error {
	t, err := node.ChangeRole(ctx, rs.store, n.ID, role)
	if err != nil {
		return err
	}

	if role == Worker {
		resume := rs.replica.PauseVoters()
		defer resume()

		if err := rs.checkSuccessor(n); err != nil {
			return err
		}
		if g, ok := rs.replica.Voters(); ok && n.ID == rs.local.Self().ID {
			return g.StepDown(ctx)
		}

		// Out of raft first: that fails without a quorum of the others, and the node gets none of the entries after it.
		if err := rs.replica.RemovePeer(ctx, n.ID); err != nil {
			return err
		}
		if err := trust.Revoke(ctx, rs.store, n.Name, &t); err != nil {
			return err
		}
	}

	if _, err = rs.store.Txn(ctx, t); err == nil {
		rs.log.Info("changed a node's role", "node", n.ID, "name", n.Name, "role", role)
	}
	return err
}

// checkSuccessor refuses to leave the cluster to managers that are all down, or without a relay that it needs.
func (rs *Roles) checkSuccessor(n Node) error {
	self := rs.local.Self().ID
	if slices.ContainsFunc(otherManagers(rs.local.Known(), n.ID), func(id NodeID) bool { return id == self || rs.peers.Alive(id) }) {
		return rs.peers.CheckSpare(n.ID)
	}
	return errdefs.ErrFailedPrecondition.WithMessage(n.Name + " is the only manager that is up: start or promote another one first")
}

// tell hands a node the table with its new role, and waits until it has taken that up.
func (rs *Roles) tell(ctx context.Context, id NodeID, table replica.Nodes) error {
	ctx, cancel := rs.ops.withTimeout(ctx, confirmTimeout)
	defer cancel()

	if id == rs.local.Self().ID {
		return rs.own.confirm(ctx)
	}

	if !rs.peers.Alive(id) {
		return fmt.Errorf("node %s is down: %w", id, errdefs.ErrUnavailable)
	}

	_, err := callRoleChanged.Do(ctx, rs.peers, id, table)
	return err
}

// keepVoters reconciles raft's configuration with the managers while this host leads.
func (rs *Roles) keepVoters(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		rs.keepRoles(ctx)
		rs.replica.ReconcileVoters(ctx)
		return false
	})
}

// keepRoles has the leader record a role for each member of an earlier release. Until then the role would follow the vote,
// and replicas with it.
func (rs *Roles) keepRoles(ctx context.Context) {
	if !rs.local.Clustered() || rs.local.State().Store != "" || !rs.replica.Leads() {
		return
	}

	for id, n := range rs.local.Known() {
		if n.Role != "" || !rs.replica.IsPeer(id) {
			continue
		}

		call, cancel := context.WithTimeout(ctx, callTimeout)
		err := rs.inherit(call, Member{Node: n, Voter: rs.replica.IsVoter(id)})
		if cancel(); err != nil {
			rs.log.Debug("cannot record a node's role yet", "node", id, "err", err)
		}
	}
}

func (rs *Roles) inherit(ctx context.Context, m Member) error {
	var stored Node
	unchanged, err := store.GetJSON(ctx, rs.store, keyspace.NodePrefix+string(m.ID), true, &stored)
	if err != nil || stored.Role != "" {
		return err
	}

	t, err := node.ChangeRole(ctx, rs.store, m.ID, m.Inherited())
	if err == nil {
		t.If = append(t.If, unchanged)
		_, err = rs.store.Txn(ctx, t)
	}
	return err
}

// errWorker returns the error for a manager's command if this host is a worker, and otherwise nil.
func errWorker(host *local.Host, what string) error {
	if !host.Self().IsWorker() {
		return nil
	}

	var names []string
	for _, id := range host.Managers() {
		names = append(names, host.NameOf(id))
	}
	slices.Sort(names)
	return fmt.Errorf("%s: %s is a worker: that takes a manager, such as %s: %w",
		what, host.Self().Name, strings.Join(names, " or "), errdefs.ErrFailedPrecondition)
}
