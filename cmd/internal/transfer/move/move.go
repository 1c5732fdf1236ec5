// Package move moves volumes between hosts, together with the service replicas that are bound to them.
//
// The coordinator is the manager that takes the user's command. It finds the source, the host that has the volumes. The source then
// drives the move to the target:
//
//  1. The source copies the volumes to the target while they are in use, in passes, until few changes are left. Before and after
//     that, a manager checks that the replicas can start on the target.
//  2. The source writes holds to the cluster's store, which make the leader stop the replicas. It refuses new mounts of the volumes.
//  3. The source copies the remaining changes. The target verifies them and writes them to disk.
//  4. The source retires its volumes: it marks them on disk as moved and read-only.
//  5. The target commits its volumes, on disk. This decides the move.
//  6. Either host binds the replicas to the target and deletes the holds, in one transaction.
//
// Before step 4, a failure or a restart of either daemon ends the move, and the target can no longer commit. From step 4 on, the
// source asks the target for the outcome until it gets one, and takes its volumes back if step 5 did not happen. So a volume is never
// writable on both hosts. The decision is not kept in the cluster's store, because a recovery of the cluster can set the store back.
//
// If the source is a worker, the coordinator authorizes it with the target, and does the checks for it; see order.go.
package move

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/advice"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// The handover is steps 4 and 5 of a move.

// Images knows which hosts have an image.
type Images interface {
	Holders(ctx context.Context, ref string) []string
}

// Config holds the dependencies of a [Mover].
type Config struct {
	Log        *slog.Logger
	Cluster    transfer.Cluster
	Store      store.Store
	Peers      rpc.Sender
	Nodes      transfer.Nodes
	Containers transfer.ContainerLister
	Volumes    *volumes.Volumes
	Images     Images
	// Fetch pulls an image as for a task, unless this host has it. auth is the service's registry credentials, as they are stored.
	Fetch func(ctx context.Context, ref, auth string) error
	// ConvertLeftovers frees volume names on a host, by storing the leftovers of earlier moves and restores as snapshots.
	ConvertLeftovers func(ctx context.Context, nodeID string, names []string, progress api.Progress) error
	// PinToData makes the constraints that deploys have added follow the services' volumes. It may be nil.
	PinToData func(ctx context.Context) error
	// Explain turns an error of the store into an error for the user.
	Explain func(action string, err error) error
}

// Mover acts for this host as the coordinator, the source or the target of moves. Call Run, so that interrupted moves are resolved.
type Mover struct {
	cfg   Config
	views transfer.ViewLoader

	orders   transfer.Registry[order]        // as the coordinator
	outgoing transfer.Registry[outgoingMove] // as the source
	grants   transfer.Registry[grant]        // as the target
	incoming transfer.Registry[incomingMove] // as the target
}

// New returns a Mover.
func New(cfg Config) *Mover {
	return &Mover{cfg: cfg, views: transfer.ViewLoader{Cluster: cfg.Cluster, Store: cfg.Store, Nodes: cfg.Nodes}}
}

func (m *Mover) selfID() string { return string(m.cfg.Cluster.Self().ID) }

// VolumeMove finds the host that has the volumes, and tells it to move them. If ctx ends before the handover, the volumes stay there.
func (m *Mover) VolumeMove(ctx context.Context, req api.VolumeMoveRequest, progress api.Progress) error {
	names := slices.Compact(slices.Sorted(slices.Values(req.Volumes)))
	if len(names) == 0 || req.To == "" {
		return apierror.Invalid("a move needs at least one volume and a host")
	}
	if m.cfg.Cluster.Self().IsWorker() {
		return errNotManager
	}

	target, err := m.inspectNode(ctx, req.To)
	if err != nil {
		return err
	}
	isWitness := slices.ContainsFunc(m.cfg.Cluster.Members(), func(member cluster.Member) bool {
		return string(member.ID) == target.ID && member.Witness
	})
	if isWitness {
		return apierror.Invalid("%s is a witness, which has no volumes", target.Name())
	}

	v, err := m.loadView(ctx, store.ReadFromLeader)
	if err != nil {
		return err
	}
	m.refreshInstances(ctx, v, names)

	source, err := m.locateVolumes(ctx, v, names, req.From, target)
	if err != nil {
		return err
	}
	if source.ID == target.ID {
		progress.Stream(fmt.Sprintf("%s already has %s.\n", target.Name(), commaList(names)))
		transfer.UpdatePins(ctx, m.cfg.PinToData, progress) // an earlier move may have been interrupted
		return nil
	}

	if leftovers, _ := namesInTheWay(v.Node(source.ID), v.Node(target.ID), names); len(leftovers) > 0 && transfer.IsUp(target) {
		if err := m.cfg.ConvertLeftovers(ctx, target.ID, leftovers, progress); err != nil {
			return fmt.Errorf("cannot move %s to %s: %w", commaList(names), target.Name(), err)
		}
	}
	if replaced := replacedLeftovers(v.Node(source.ID), v.Node(target.ID), names); len(replaced) > 0 {
		progress.Stream(fmt.Sprintf("The move replaces the old copy of %s that an earlier move has left on %s.\n",
			commaList(replaced), target.Name()))
	}
	if err := m.coordinate(ctx, order{names: names, sourceID: source.ID, targetID: target.ID}, progress); err != nil {
		return err
	}
	transfer.UpdatePins(ctx, m.cfg.PinToData, progress)
	return nil
}

// coordinate tells the source to carry out a move, and relays the source's messages to the user.
func (m *Mover) coordinate(ctx context.Context, o order, progress api.Progress) error {
	moveID := state.NewID()
	m.orders.Put(moveID, &o)
	defer m.orders.Delete(moveID)

	if !m.isManager(o.sourceID) {
		authorization, err := m.authorizeWorker(ctx, moveID, o)
		if err != nil {
			return fmt.Errorf("cannot move %s to %s: %w", commaList(o.names), m.nodeName(ctx, o.targetID), err)
		}
		defer authorization.Close()
	}

	stream, err := streamMove.Open(ctx, m, cluster.NodeID(o.sourceID), moveRequest{MoveID: moveID, Names: o.names, PeerID: o.targetID})
	if err != nil {
		return err
	}
	defer stream.Close()

	scanner := bufio.NewScanner(stream)
	scanner.Buffer(nil, maxResponse)
	for scanner.Scan() {
		var msg message
		if err := json.Unmarshal(scanner.Bytes(), &msg); err != nil {
			break
		}

		switch {
		case msg.Done:
			return advice.ErrorOnHost(m.nodeName(ctx, o.sourceID), msg.err())
		case msg.Volume != "":
			msg.Show(progress)
		default:
			progress.Stream(msg.Text + "\n")
		}
	}
	return apierror.Unavailable("lost contact with %s, which completes or undoes the move by itself; "+
		"repeat the command when it is back", m.nodeName(ctx, o.sourceID))
}

// locateVolumes returns the one host that has all the named volumes. from is the user's --from, and may be empty.
func (m *Mover) locateVolumes(ctx context.Context, v *view, names []string, from string, target object.Node) (object.Node, error) {
	locate := v.findSource
	if from != "" {
		named, err := m.inspectNode(ctx, from)
		if err != nil {
			return object.Node{}, err
		}
		locate = func(name string) (object.Node, error) { return v.checkNamedSource(name, named, target) }
	}

	var source object.Node
	for i, name := range names {
		host, err := locate(name)
		if err != nil {
			return object.Node{}, err
		}
		if i > 0 && host.ID != source.ID {
			return object.Node{}, apierror.Invalid("volume %s is on %s, but %s is on %s: move them separately",
				names[0], source.Name(), name, host.Name())
		}
		source = host
	}
	return source, nil
}

// refreshInstances asks each host which of the named volumes it has, because its report in the store lags behind a volume's creation.
// The answers replace the hosts' volumes in the view. A host that does not answer keeps its reported volumes.
func (m *Mover) refreshInstances(ctx context.Context, v *view, names []string) {
	var wg sync.WaitGroup
	for i, node := range v.Nodes {
		if !transfer.IsUp(node) {
			continue
		}
		wg.Go(func() {
			if resp, err := transfer.Call(ctx, m, callInstances, node.ID, moveRequest{Names: names}); err == nil {
				v.Nodes[i].Volumes = resp.Instances
			}
		})
	}
	wg.Wait()
}

// serveInstances tells the coordinator which of the named volumes this host has.
func (m *Mover) serveInstances(_ context.Context, req moveRequest) (instancesResponse, error) {
	var resp instancesResponse
	for _, name := range req.Names {
		if instance, err := m.cfg.Volumes.Inventory.Instance(name); err == nil {
			resp.Instances = append(resp.Instances, instance)
		}
	}
	return resp, nil
}

// NodeVolumes returns the volumes that tie replicas to a host, which may have been removed from the cluster.
func (m *Mover) NodeVolumes(ctx context.Context, ref string) ([]api.BoundVolumes, error) {
	v, err := m.loadView(ctx, store.ReadLocal)
	if err != nil {
		return nil, err
	}
	node, err := m.inspectNode(ctx, ref)
	if err == nil {
		return v.boundVolumeGroups(node.ID), nil
	}

	for _, binding := range slices.Concat(v.Bindings, v.Directories) {
		if binding.Host == ref && !v.HasNode(binding.Node) {
			return v.boundVolumeGroups(binding.Node), nil
		}
	}
	return nil, err
}

func commaList(names []string) string { return strings.Join(names, ", ") }
