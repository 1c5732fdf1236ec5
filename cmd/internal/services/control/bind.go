package control

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// Bindings lists and changes the bindings of replicas to volumes.
type Bindings struct {
	records          records
	convertLeftovers func(ctx context.Context, nodeID string, names []string) error // optional
	pinToData        func(ctx context.Context) error                                // optional
}

// Bindings returns the Bindings with the settings of c.
func (c *Control) Bindings() Bindings {
	return Bindings{records: c.records(), convertLeftovers: c.ConvertLeftovers, pinToData: c.PinToData}
}

// BindState reads what placing replicas with volumes depends on.
func (bs Bindings) BindState(ctx context.Context, fresh bool) (volumebinding.State, error) {
	v, err := object.ReadView(ctx, bs.records.store, fresh)
	if err != nil {
		return volumebinding.State{}, bs.records.cluster.Explain("read services' volumes", err)
	}
	hosts, err := bs.records.cluster.NodeList(ctx, nil)
	var nodes []object.Node
	for _, host := range hosts {
		nodes = append(nodes, object.NodeOf(host))
	}
	return volumebinding.State{
		Services: slices.Collect(maps.Values(v.Services)), Nodes: v.Nodes(nodes), Now: time.Now().UTC(),
		Bindings: slices.Collect(maps.Values(v.Bindings)), Holds: slices.Collect(maps.Values(v.Holds)),
	}, err
}

// BindingList lists which replicas are bound to which volumes: those of the given services, or all.
func (bs Bindings) BindingList(ctx context.Context, refs []string) ([]api.Binding, error) {
	state, err := bs.BindState(ctx, false)
	if err != nil {
		return nil, err
	}

	table, names := volumebinding.New(state), map[string]bool{}
	for _, ref := range refs {
		if !slices.ContainsFunc(state.Bindings, func(b *object.Binding) bool { return b.Service == ref }) { // perhaps a removed one
			s, err := serviceKind.among(state.Services, ref)
			if err != nil {
				return nil, err
			}
			ref = s.Spec.Name
		}
		names[ref] = true
	}
	isListed := func(b *object.Binding) bool {
		// Nobody removes a directory through minictl, so the bindings of removed services would stay in the list for good.
		isLeftover := b.IsDirectory() && table.Status(b) == api.ServiceRemoved
		return names[b.Service] || (len(refs) == 0 && !isLeftover)
	}
	return bindingViews(table, xslices.Filter(table.All(), isListed)), nil
}

// Storages returns each host's last report of its named volumes.
func (c *Control) Storages(ctx context.Context) ([]*object.Storage, error) {
	return object.Storages(ctx, c.Store, false)
}

// ServiceBind binds a replica to a host's volumes, and returns the new bindings. The leader then moves the replica.
func (bs Bindings) ServiceBind(ctx context.Context, ref string, req api.BindRequest) (made []api.Binding, err error) {
	if req.Slot < 0 || req.Slot > maxTasks || req.Node == "" {
		return nil, invalid("bind service %s: want a node, and a slot from 1 to %d or none", ref, maxTasks)
	}
	host, err := bs.records.cluster.NodeInspect(ctx, req.Node)
	if err != nil {
		return nil, err
	}

	if req.Empty && bs.convertLeftovers != nil {
		if err := bs.clearLeftovers(ctx, ref, req, host.ID); err != nil {
			return nil, err
		}
	}

	_, err = bs.records.commit(ctx, "bind service "+ref, func(ctx context.Context, _ bool) (store.Txn, error) {
		state, err := bs.BindState(ctx, true)
		if err != nil {
			return store.Txn{}, err
		}
		table, bindings, err := bs.planBind(ctx, state, ref, req, host.ID)
		if err != nil {
			return store.Txn{}, err
		}
		made = bindingViews(table, bindings)
		return writeBindings(table.Changes())
	})
	if err == nil && bs.pinToData != nil {
		_ = bs.pinToData(ctx) // the leader keeps trying
	}
	return made, err
}

// planBind returns the table after a bind, and the new bindings in it.
func (bs Bindings) planBind(
	ctx context.Context, state volumebinding.State, ref string, req api.BindRequest, nodeID string,
) (*volumebinding.Table, []*object.Binding, error) {
	for i, s := range state.Services {
		state.Services[i] = volumebinding.WithoutPin(ctx, bs.records.store, s)
	}
	s, err := serviceKind.among(state.Services, ref)
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(state.Nodes, func(n object.Node) bool { return n.ID == nodeID })
	if i < 0 {
		return nil, nil, notFound("node", req.Node)
	}

	table := volumebinding.New(state)
	bindings, err := table.Rebind(s, req.Slot, state.Nodes[i], req.Empty)
	return table, bindings, err
}

// clearLeftovers makes room for a replica's empty volumes on a host, where a move or a restore may have left volumes of their names.
// It does nothing if the bind would fail anyway, and leaves it to ServiceBind to say why.
func (bs Bindings) clearLeftovers(ctx context.Context, ref string, req api.BindRequest, nodeID string) error {
	state, err := bs.BindState(ctx, false)
	i := slices.IndexFunc(state.Nodes, func(n object.Node) bool { return n.ID == nodeID })
	if i < 0 {
		return err
	}
	before := state.Nodes[i]
	state.Nodes[i].Volumes = slices.DeleteFunc(slices.Clone(before.Volumes), volume.Instance.IsRemovableCopy)
	_, bindings, _ := bs.planBind(ctx, state, ref, req, nodeID)

	var names []string
	for _, binding := range bindings {
		if present, _ := before.Volume(binding.Volume); present.IsRemovableCopy() {
			names = append(names, binding.Volume)
		}
	}
	return bs.convertLeftovers(ctx, nodeID, names)
}

// ChangePin keeps a service on another host; see volumebinding/pin.go. That is no update, which would run a migration again.
func (c *Control) ChangePin(ctx context.Context, ref, from, to string) error {
	changed := func(spec swarm.ServiceSpec) swarm.ServiceSpec {
		spec = api.CloneSpec(spec)
		if volumebinding.PinnedHost(spec) == from {
			spec.TaskTemplate.Placement.Constraints = volumebinding.PinTo(to)
		}
		return spec
	}
	return c.records().requestOfLeader(ctx, "move service "+ref, ref, func(s *object.Service) {
		s.SetSpec(changed(s.Spec))
		if s.Previous != nil {
			s.Previous = new(changed(*s.Previous))
		}
		s.BeforeContent = nil // it has the old pin
	})
}

// switchDirectories returns the changes of bindings that go with a write of s, and updates s.Abandoned. A switch of storage takes the
// replicas away from the directories that the new constraints exclude, and the rollback of a failed update returns them. was is nil for a
// new service.
func (bs Bindings) switchDirectories(ctx context.Context, was, s *object.Service, o api.ServiceOptions, fresh bool) (store.Txn, error) {
	undoesFailure := was != nil && (o.UndoesRollout || (o.Rollback == "previous" && unfinished(was.Update)))
	hasDirectories := len(volumebinding.Directories(volumebinding.Example(s, 1), object.Node{})) > 0
	if !hasDirectories || (!o.SwitchStorage && !undoesFailure) {
		return store.Txn{}, nil
	}
	state, err := bs.BindState(ctx, fresh)
	if err != nil {
		return store.Txn{}, err
	}

	table := volumebinding.New(state)
	if o.SwitchStorage {
		table.Abandon(was, s)
	}
	if undoesFailure {
		table.UndoAbandon(was, s)
	}
	return writeBindings(table.Changes())
}

func writeBindings(put, drop []*object.Binding) (txn store.Txn, err error) {
	for _, b := range put {
		op, err := object.Put(b.Key(), b)
		if err != nil {
			return txn, err
		}
		txn.If, txn.Then = append(txn.If, store.Cond{Key: b.Key(), Rev: b.Rev}), append(txn.Then, op)
	}
	for _, b := range drop {
		txn.If, txn.Then = append(txn.If, store.Cond{Key: b.Key(), Rev: b.Rev}), append(txn.Then, store.Op{Key: b.Key(), Delete: true})
	}
	return txn, nil
}

func bindingViews(table *volumebinding.Table, all []*object.Binding) []api.Binding {
	out := []api.Binding{}
	for _, b := range all {
		out = append(out, api.Binding{
			Service: b.Service, Replica: b.String(), Volume: b.Volume, VolumeID: b.ID, NodeID: b.Node, Node: b.Host, Status: table.Status(b),
		})
	}
	return out
}

// BindingList is Bindings.BindingList, for the API's back end.
func (c *Control) BindingList(ctx context.Context, refs []string) ([]api.Binding, error) {
	return c.Bindings().BindingList(ctx, refs)
}

// ServiceBind is Bindings.ServiceBind, for the API's back end.
func (c *Control) ServiceBind(ctx context.Context, ref string, req api.BindRequest) (made []api.Binding, err error) {
	return c.Bindings().ServiceBind(ctx, ref, req)
}
