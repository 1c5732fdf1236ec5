package move

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// view is the cluster at one moment. Its methods are pure.
type view struct {
	nodes    []swarm.Node               // sorted by name
	services map[string]*object.Service // by name
	tasks    []*object.Task
	bindings []*object.Binding
	copies   map[string][]volume.Instance // by node ID
	worker   string                       // this host, if it sees only its own share
}

// look reads this host's replica of the store, or asks the leader if fresh is set.
func (m *Mover) look(ctx context.Context, fresh bool) (*view, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	v, err := m.readView(ctx, fresh)
	if err != nil {
		return nil, m.cfg.Explain("find the replicas that use volumes", err)
	}
	return v, nil
}

func (m *Mover) readView(ctx context.Context, fresh bool) (v *view, err error) {
	v = &view{services: map[string]*object.Service{}, copies: map[string][]volume.Instance{}}
	st := m.cfg.Store
	if m.cfg.Cluster.Self().IsWorker() {
		v.worker = m.self()
	}

	if v.bindings, err = object.Bindings(ctx, st, fresh); err != nil {
		return nil, err
	}
	if v.tasks, err = object.Tasks(ctx, st, false); err != nil {
		return nil, err
	}
	if v.nodes, err = m.cfg.Nodes.NodeList(ctx, nil); err != nil {
		return nil, err
	}
	slices.SortFunc(v.nodes, func(a, b swarm.Node) int { return cmp.Compare(hostname(a), hostname(b)) })

	services, err := object.Services(ctx, st, fresh)
	if err != nil {
		return nil, err
	}
	for _, s := range services {
		v.services[s.Spec.Name] = s
	}

	reports, err := object.Storages(ctx, st, fresh)
	for _, r := range reports {
		v.copies[r.Node] = r.Instances
	}
	return v, err
}

// node returns a node by its ID. One that has left the cluster is not ready.
func (v *view) node(id string) swarm.Node {
	if i := slices.IndexFunc(v.nodes, func(n swarm.Node) bool { return n.ID == id }); i >= 0 {
		return v.nodes[i]
	}
	return swarm.Node{ID: id}
}

// has reports whether a node has a volume that is not retired.
func (v *view) has(node, name string) bool {
	return slices.ContainsFunc(v.copies[node], func(c volume.Instance) bool { return c.Name == name && c.MovedTo == "" })
}

func ready(n swarm.Node) bool { return n.Status.State == swarm.NodeStateReady }

func hostname(n swarm.Node) string { return cmp.Or(n.Description.Hostname, n.ID) }

func replicaNames(replicas []object.Replica) (names []string) {
	for _, r := range replicas {
		names = append(names, r.String())
	}
	return names
}

// list joins names for a sentence, and words for a command.
func list(names []string) string  { return strings.Join(names, ", ") }
func words(names []string) string { return strings.Join(names, " ") }
