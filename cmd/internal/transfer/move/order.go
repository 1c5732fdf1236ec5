package move

import (
	"context"
	"io"
	"slices"
	"sync/atomic"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
)

// order is a move as the manager that took the command sees it.
type order struct {
	names    []string // sorted
	from, to string   // node IDs
}

// allowance is a manager's word to the target that a worker may send it volumes, once.
type allowance struct {
	order
	ended <-chan struct{}
	used  atomic.Bool
}

var (
	errNotManager = errdefs.ErrPermissionDenied.WithMessage("only a manager can move volumes: repeat the command on one")
	errNotOrdered = errdefs.ErrPermissionDenied.WithMessage("no manager has ordered this move")
)

// isManager reports whether a node is a member with a manager's rights.
func (m *Mover) isManager(node string) bool {
	return slices.ContainsFunc(m.cfg.Cluster.Members(), func(n cluster.Member) bool { return string(n.ID) == node && !n.IsWorker() })
}

// vouch has the target accept an order's volumes from a worker, until the result is closed. It does not rely on the worker's checks.
func (m *Mover) vouch(ctx context.Context, move string, o order) (io.Closer, error) {
	v, err := m.look(ctx, true)
	if err != nil {
		return nil, err
	}
	if _, err := v.plan(o.names, o.from, o.to, nil); err != nil {
		return nil, err
	}
	return streamAllow.Open(ctx, m, cluster.NodeID(o.to), assignment{Move: move, Names: o.names, Node: o.from})
}

// allow lets a worker send volumes for as long as its stream, which carries nothing, is open.
func (m *Mover) allow(ctx context.Context, r assignment) (io.ReadCloser, error) {
	m.allowances.put(r.Move, &allowance{order: order{names: r.Names, from: r.Node}, ended: ctx.Done()})

	return rpc.Produce(ctx, func(ctx context.Context, _ io.Writer) error {
		<-ctx.Done()
		m.allowances.delete(r.Move)
		return nil
	}), nil
}

// allowed admits a shipment, and returns what tells the end of its allowance. A manager needs none.
func (m *Mover) allowed(r shipment) (ended <-chan struct{}, err error) {
	if m.isManager(r.Node) {
		return nil, nil
	}

	var names []string
	for _, v := range r.Records {
		names = append(names, v.Name)
	}

	a := m.allowances.get(r.Move)
	if a == nil || a.from != r.Node || !slices.Equal(a.names, names) || a.used.Swap(true) {
		return nil, errNotOrdered
	}
	return a.ended, nil
}

// checkFor plans a move for its source, which as a worker sees too little of services and nodes.
func (m *Mover) checkFor(ctx context.Context, r usage) (verdict, error) {
	o := m.orders.get(r.Move)
	if o == nil || o.from != m.caller(ctx) {
		return verdict{}, errUnknownMove
	}

	p, err := m.makePlan(ctx, *o, r.Users)
	return verdict{Plan: p, Refusal: result(err)}, nil
}

func (m *Mover) makePlan(ctx context.Context, o order, users []user) (plan, error) {
	v, err := m.look(ctx, true)
	if err != nil {
		return plan{}, err
	}

	p, err := v.plan(o.names, o.from, o.to, users)
	if err == nil {
		err = m.readyTarget(ctx, v, &p, o.to)
	}
	return p, err
}
