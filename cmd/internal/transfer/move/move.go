// Package move moves volumes between hosts, together with the replicas that are bound to them.
//
// The host that has the volumes, the source, leads:
//
//  1. It copies them to the target while they are in use, until little is left. Before and after that, a manager makes sure that the
//     replicas can start there.
//  2. It writes holds, which stop the replicas, and freezes the volumes.
//  3. It copies the rest. The target verifies it and writes it to disk.
//  4. It retires its copies, on disk.
//  5. The target commits its copies, on disk. This decides the move.
//  6. Either host rebinds the replicas and deletes the holds, in one transaction.
//
// Before step 4, a failure or a restart of either daemon ends the move, and the target can no longer commit. From then on
// the source asks the target for the outcome until it gets one, and takes its copies back if step 5 did not happen. So
// two copies are never writable at once. The decision is not kept in the cluster's store, which a recovery can set back.
//
// Only a manager starts a move. If the source is a worker, that manager also vouches for it with the target, and does its
// checks; see order.go.
package move

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
)

// callTimeout bounds a request that copies no data.
const callTimeout = 15 * time.Second

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Nodes describes the cluster's hosts.
type Nodes interface {
	NodeList(ctx context.Context, f api.Filters) ([]swarm.Node, error)
	NodeInspect(ctx context.Context, ref string) (swarm.Node, error)
}

// Containers are this host's containers.
type Containers interface {
	ContainerList(ctx context.Context, o api.ListOptions) ([]container.Summary, error)
}

// Images knows which hosts have an image.
type Images interface {
	Holders(ctx context.Context, ref string) []string
}

// Config holds the dependencies of a [Mover].
type Config struct {
	Log        *slog.Logger
	Cluster    Cluster
	Store      store.Store
	Peers      rpc.Sender
	Nodes      Nodes
	Containers Containers
	Volumes    *volumes.Volumes
	Images     Images
	// Fetch gets an image as for a task, unless this host has it. auth is as the store has it.
	Fetch func(ctx context.Context, ref, auth string) error
	// Explain turns an error of the store into one for the user.
	Explain func(what string, err error) error
}

// Mover plays this host's part in moves. Call Run, so that interrupted ones are resolved.
type Mover struct {
	cfg        Config
	orders     table[order]
	allowances table[allowance]
	outgoing   table[source]
	incoming   table[target]
}

// New returns a Mover.
func New(cfg Config) *Mover { return &Mover{cfg: cfg} }

func (m *Mover) self() string { return string(m.cfg.Cluster.Self().ID) }

// VolumeMove finds the host that has the volumes, and has it move them. If ctx ends before the handover, they stay.
func (m *Mover) VolumeMove(ctx context.Context, req api.VolumeMoveRequest, p api.Progress) error {
	names := slices.Compact(slices.Sorted(slices.Values(req.Volumes)))
	if len(names) == 0 || req.To == "" {
		return apierror.Invalid("a move needs at least one volume and a host")
	}
	if m.cfg.Cluster.Self().IsWorker() {
		return errNotManager
	}

	to, err := m.cfg.Nodes.NodeInspect(ctx, req.To)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(m.cfg.Cluster.Members(), func(n cluster.Member) bool { return string(n.ID) == to.ID && n.Witness }) {
		return apierror.Invalid("%s is a witness, which has no volumes", hostname(to))
	}

	from, err := m.locate(ctx, names, req.From, to)
	if err != nil {
		return err
	}
	if from.ID == to.ID {
		p.Stream(fmt.Sprintf("%s already has %s.\n", hostname(to), list(names)))
		return nil
	}

	return m.command(ctx, order{names: names, from: from.ID, to: to.ID}, p)
}

// command has the source carry out an order, and shows its progress.
func (m *Mover) command(ctx context.Context, o order, p api.Progress) error {
	id := state.NewID()
	m.orders.put(id, &o)
	defer m.orders.delete(id)

	if !m.isManager(o.from) {
		allowance, err := m.vouch(ctx, id, o)
		if err != nil {
			return fmt.Errorf("cannot move %s to %s: %w", list(o.names), m.nameOf(ctx, o.to), err)
		}
		defer allowance.Close()
	}

	stream, err := streamMove.Open(ctx, m, cluster.NodeID(o.from), assignment{Move: id, Names: o.names, Node: o.to})
	if err != nil {
		return err
	}
	defer stream.Close()

	lines := bufio.NewScanner(stream)
	for lines.Buffer(nil, maxAnswer); ; {
		var l line
		switch {
		case !lines.Scan() || json.Unmarshal(lines.Bytes(), &l) != nil:
			return apierror.Unavailable("lost contact with %s, which completes or undoes the move by itself; "+
				"repeat the command when it is back", m.nameOf(ctx, o.from))
		case l.Done:
			return l.err()
		case l.Volume != "":
			p.Status(l.Text, l.Volume, l.Current, l.Total)
		default:
			p.Stream(l.Text + "\n")
		}
	}
}

// locate returns the one host that has all the volumes.
func (m *Mover) locate(ctx context.Context, names []string, from string, to swarm.Node) (source swarm.Node, err error) {
	v, err := m.look(ctx, true)
	if err != nil {
		return source, err
	}
	m.refreshCopies(ctx, v, names)

	home := v.home
	if from != "" {
		chosen, err := m.cfg.Nodes.NodeInspect(ctx, from)
		if err != nil {
			return source, err
		}
		home = func(name string) (swarm.Node, error) { return v.chosen(name, chosen, to) }
	}

	for i, name := range names {
		n, err := home(name)
		if err != nil {
			return source, err
		}
		if i > 0 && n.ID != source.ID {
			return source, apierror.Invalid("volume %s is on %s, but %s is on %s: move them separately",
				names[0], hostname(source), name, hostname(n))
		}
		source = n
	}
	return source, nil
}

// refreshCopies replaces the reports of the hosts that answer, because a report lags behind a volume's creation.
func (m *Mover) refreshCopies(ctx context.Context, v *view, names []string) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, n := range v.nodes {
		wg.Go(func() {
			if !ready(n) {
				return
			}
			if a, err := ask(ctx, m, callCopies, n.ID, assignment{Names: names}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				v.copies[n.ID] = a.Copies
			}
		})
	}
	wg.Wait()
}

func (m *Mover) copies(_ context.Context, r assignment) (f found, _ error) {
	for _, name := range r.Names {
		if c, err := m.cfg.Volumes.Instance(name); err == nil {
			f.Copies = append(f.Copies, c)
		}
	}
	return f, nil
}

// NodeVolumes returns the volumes that tie replicas to a host.
func (m *Mover) NodeVolumes(ctx context.Context, ref string) ([]api.BoundVolumes, error) {
	n, err := m.cfg.Nodes.NodeInspect(ctx, ref)
	if err != nil {
		return nil, err
	}
	v, err := m.look(ctx, false)
	if err != nil {
		return nil, err
	}
	return v.groups(n.ID), nil
}
