// Package roles promotes workers to managers, and demotes managers to workers.
//
// A change has two halves. Changer has the leader record the new role in the store. Then the Reconciler on the affected
// host fetches or erases the data that only managers hold.
package roles

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/roster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
)

// The node table is each host's copy of all members' records. Its revisions are comparable only within one epoch. An epoch
// is a generation of the cluster's store. A new one starts when a host takes the cluster over after a lost quorum, or
// restores a backup.

// confirmTimeout bounds the wait for a node to apply its new role.
const confirmTimeout = 10 * time.Second

var (
	// callSetRole asks the leader to change a role, and returns the resulting table of all nodes.
	callSetRole = rpc.Call[setRoleRequest, replica.Nodes]{Name: "role", Callers: rpc.Managers, Idempotent: true}
	// callRoleChanged hands that table to the affected node, and returns once the node has applied its role.
	callRoleChanged = rpc.Call[replica.Nodes, struct{}]{Name: "role-changed", Callers: rpc.Managers, Idempotent: true}
)

type setRoleRequest struct {
	ID   node.ID   `json:"id"`
	Role node.Role `json:"role"`
}

var errNoLeader = fmt.Errorf("change a node's role: no leader answers: %w", errdefs.ErrUnavailable)

// Changer promotes and demotes nodes.
type Changer struct {
	env        *core.Env
	roster     *roster.Roster
	reconciler *Reconciler

	// changeLock is held by the leader for one change. It is a channel because it is held across network calls, and
	// testing/synctest does not advance time while a goroutine waits for a sync.Mutex.
	changeLock chan struct{}
}

// NewChanger returns a Changer. The caller starts RunVoterReconciler.
func NewChanger(env *core.Env, nodes *roster.Roster, reconciler *Reconciler) *Changer {
	return &Changer{env: env, roster: nodes, reconciler: reconciler, changeLock: make(chan struct{}, 1)}
}

// Handlers returns the calls that this package serves to managers.
func (c *Changer) Handlers() rpc.Handlers {
	return rpc.Handlers{
		callSetRole.Handle(c.serveSetRole),
		callRoleChanged.Handle(c.reconciler.serveRoleChanged),
	}
}

// Set makes a node a manager or a worker. When Set returns, the leader treats the node accordingly. confirmed reports that
// the node has also fetched the store or erased it. Otherwise the node does so as soon as it hears of the change.
//
// A demotion revokes the join tokens, and the next secret gets a new key. The demoted node has also known the CA's key; see
// credentials.Trust.Exposed.
func (c *Changer) Set(ctx context.Context, id node.ID, role node.Role) (confirmed bool, err error) {
	if err := c.Check(id, role); err != nil {
		return false, err
	}

	changeCtx, cancel := c.env.Ops.WithTimeout(ctx, core.OperationTimeout)
	defer cancel()

	// A leader that is to be demoted hands leadership over first, so a short time without a leader is normal.
	isTransient := func(err error) bool {
		return errdefs.IsUnavailable(err) && c.env.LocalStore.LeaderExpected()
	}

	epoch := c.env.Local.State().Epoch
	var table replica.Nodes
	err = core.Retry(changeCtx, isTransient, func() (err error) {
		table, err = c.sendToLeader(changeCtx, setRoleRequest{ID: id, Role: role})
		return err
	})
	if err != nil {
		return false, err
	}

	c.roster.SetNodes(epoch, table)
	notifyErr := c.notifyNode(ctx, id, table)
	return notifyErr == nil, nil
}

// Check returns the error with which Set would be refused, according to the local node table.
func (c *Changer) Check(id node.ID, role node.Role) error {
	if err := checkChange(c.env.Local.Known(), id, role, c.env.Local.State()); err != nil {
		return err
	}
	if role == node.Worker {
		// Only managers relay traffic between hosts behind NAT, and such hosts may depend on this node.
		return c.env.Peers.CheckNotNeededAsRelay(id)
	}
	return nil
}

func (c *Changer) sendToLeader(ctx context.Context, request setRoleRequest) (replica.Nodes, error) {
	if c.env.LocalStore.Leads() {
		return c.serveSetRole(ctx, request)
	}

	leader, hasLeader := c.env.LocalStore.Leader()
	session := c.env.Peers.Session()
	if !hasLeader || session == nil {
		return replica.Nodes{}, errNoLeader
	}
	return callSetRole.Do(ctx, session, leader, request)
}

// serveSetRole changes a role on the leader, and returns the resulting node table.
func (c *Changer) serveSetRole(ctx context.Context, request setRoleRequest) (replica.Nodes, error) {
	select {
	case c.changeLock <- struct{}{}:
		defer func() { <-c.changeLock }()
	case <-ctx.Done():
		return replica.Nodes{}, ctx.Err()
	}

	// Read the table again after a commit or a conflict, until the table shows the new role.
	for c.env.LocalStore.Leads() {
		epoch := c.env.Local.State().Epoch
		table, err := c.env.LocalStore.Nodes(ctx, store.ReadFromLeader)
		if err != nil {
			return table, err
		}

		nodes := node.DecodeAll(table.Pairs, c.env.Log)
		if nodes[request.ID].Role == request.Role {
			c.roster.SetNodes(epoch, table)
			return table, nil
		}

		err = checkChange(nodes, request.ID, request.Role, c.env.Local.State())
		if err == nil {
			err = c.commit(ctx, nodes[request.ID], request.Role)
		}
		failed := err != nil && !errdefs.IsConflict(err)
		if failed && c.env.LocalStore.Leads() {
			return replica.Nodes{}, err
		}
	}
	return replica.Nodes{}, errNoLeader // Set retries with the next leader
}

// commit writes the target's new role to the store. If the leader itself is to be demoted, commit only steps down, and
// leaves the demotion to the next leader.
func (c *Changer) commit(ctx context.Context, target node.Node, role node.Role) error {
	txn, err := node.ChangeRole(ctx, c.env.Store, target.ID, role)
	if err != nil {
		return err
	}

	if role == node.Worker {
		// Keep the periodic choice of raft's voters from undoing the steps below.
		resumeVoters := c.env.LocalStore.Members.PauseVoters()
		defer resumeVoters()

		if err := c.checkRemainingManagers(target); err != nil {
			return err
		}
		if group, ok := c.env.LocalStore.Members.Voters(); ok && target.ID == c.env.Local.Self().ID {
			return group.StepDown(ctx)
		}

		// Remove the node from raft first: that fails without a quorum of the others, and the node gets no later entries.
		if err := c.env.LocalStore.Members.RemovePeer(ctx, target.ID); err != nil {
			return err
		}
		if err := trust.Revoke(ctx, c.env.Store, target.Name, &txn); err != nil {
			return err
		}
	}

	if _, err := c.env.Store.Txn(ctx, txn); err != nil {
		return err
	}
	c.env.Log.Info("changed a node's role", "node", target.ID, "name", target.Name, "role", role)
	return nil
}

// checkRemainingManagers refuses a demotion if all other managers are down, or the cluster needs the target as a relay.
func (c *Changer) checkRemainingManagers(target node.Node) error {
	self := c.env.Local.Self().ID
	isUp := func(id node.ID) bool { return id == self || c.env.Peers.Alive(id) }
	if !slices.ContainsFunc(otherManagers(c.env.Local.Known(), target.ID), isUp) {
		return refuse("%s is the only manager that is up: start or promote another one first", target.Name)
	}
	return c.env.Peers.CheckNotNeededAsRelay(target.ID)
}

// notifyNode sends a node the table with its new role, and waits until the node has applied the role.
func (c *Changer) notifyNode(ctx context.Context, id node.ID, table replica.Nodes) error {
	ctx, cancel := c.env.Ops.WithTimeout(ctx, confirmTimeout)
	defer cancel()

	if id == c.env.Local.Self().ID {
		return c.reconciler.applyRole(ctx)
	}
	if !c.env.Peers.Alive(id) {
		return fmt.Errorf("node %s is down: %w", id, errdefs.ErrUnavailable)
	}
	_, err := callRoleChanged.Do(ctx, c.env.Peers, id, table)
	return err
}
