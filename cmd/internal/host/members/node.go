package members

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// NodeList implements docker node ls.
func (ms *Members) NodeList(ctx context.Context, f api.Filters) ([]swarm.Node, error) {
	if err := cmp.Or(checkNodeFilters(f), ms.errCopy()); err != nil {
		return nil, err
	}

	nodes, err := ms.swarmNodes(ctx, ms.cfg.Cluster.Members(), ms.tlsInfo(ctx))
	if err != nil {
		return nil, ms.cfg.Quorum.Explain("list nodes", err)
	}
	return slices.DeleteFunc(nodes, func(n swarm.Node) bool { return !matchNode(f, n) }), nil
}

// ServiceNodes lists the nodes for the services. One that lacks only its daemon is unknown rather than down: its containers still run.
// One that is leaving is paused.
func (ms *Members) ServiceNodes(ctx context.Context) ([]object.Node, error) {
	members := ms.cfg.Cluster.Members()
	hosts, err := ms.swarmNodes(ctx, members, swarm.TLSInfo{})
	if err != nil {
		return nil, ms.cfg.Quorum.Explain("list nodes", err)
	}

	var nodes []object.Node
	for i, m := range members {
		n := object.NodeOf(hosts[i])
		n.Awaited = m.Awaited
		n.OtherProtocol = m.OtherProtocol
		if cluster.StateOf(members, n.ID) == cluster.DaemonDown {
			n.Status.State = swarm.NodeStateUnknown
		}
		if n.Spec.Availability == swarm.NodeAvailabilityActive && ms.stored(ctx, n.ID).Leaving {
			n.Spec.Availability = swarm.NodeAvailabilityPause
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// checkNodeFilters refuses invalid filters in docker's words.
func checkNodeFilters(f api.Filters) error {
	if err := f.Only("id", "name", "role", "membership", "label", "node.label"); err != nil {
		return err
	}
	for v := range f["role"] {
		if v != string(swarm.NodeRoleManager) && v != string(swarm.NodeRoleWorker) {
			return apierror.Invalid("Invalid role filter: '%s'", v)
		}
	}
	for v := range f["membership"] {
		if v != "accepted" && v != "pending" {
			return apierror.Invalid("Invalid membership filter: '%s'", v)
		}
	}
	return nil
}

// matchNode reports whether a node passes the filters. Every member counts as accepted.
func matchNode(f api.Filters, n swarm.Node) bool {
	return f.Begins("id", n.ID) &&
		f.Begins("name", n.Description.Hostname) &&
		f.Is("role", string(n.Spec.Role)) &&
		f.Is("membership", "accepted") &&
		f.Labels("label", n.Description.Engine.Labels) && f.Labels("node.label", n.Spec.Labels)
}

// NodeInspect describes a node, given by ID, name, prefix of the ID, or "self".
func (ms *Members) NodeInspect(ctx context.Context, ref string) (swarm.Node, error) {
	n, err := ms.Node(ctx, ref)
	if err != nil {
		return n, err
	}
	n.Description.TLSInfo = ms.tlsInfo(ctx)
	return n, nil
}

// Node is NodeInspect without the certificate authority, whose decoding takes longer than all else.
func (ms *Members) Node(ctx context.Context, ref string) (swarm.Node, error) {
	m, err := ms.Member(ref)
	if err != nil {
		return swarm.Node{}, err
	}
	nodes, err := ms.swarmNodes(ctx, []cluster.Member{m}, swarm.TLSInfo{})
	if err != nil {
		return swarm.Node{}, ms.cfg.Quorum.Explain("inspect node "+m.Name, err)
	}

	n := nodes[0]
	if n.ManagerStatus != nil && m.DialOut && m.ID == ms.cfg.Cluster.Self().ID {
		// docker swarm join-token prints this address.
		n.ManagerStatus.Addr = entrance(m.Node, ms.cfg.Cluster.Members()).Addr.String()
	}
	return n, nil
}

// NodeUpdate changes a node's labels, availability and role, the only parts of its spec that users choose.
func (ms *Members) NodeUpdate(ctx context.Context, ref string, version uint64, spec swarm.NodeSpec) error {
	if !ms.cfg.Cluster.Clustered() {
		return errdefs.ErrFailedPrecondition.WithMessage("this host is a cluster of its own, and has no labels: minictl cluster init opens it")
	}

	now, err := ms.NodeInspect(ctx, ref)
	if err != nil {
		return err
	}

	id, name := cluster.NodeID(now.ID), now.Description.Hostname
	if err := cmp.Or(ms.checkNodeSpec(now, spec), ms.checkProxyRemains(ctx, now, spec)); err != nil {
		return err
	}

	if spec.Availability != swarm.NodeAvailabilityDrain {
		spec.Labels = maps.Clone(spec.Labels)
		delete(spec.Labels, api.LabelEvacuated)
	}

	err = node.PutSpec(ctx, ms.cfg.LocalStore.Store(), id, cluster.NodeSpec{
		Labels: spec.Labels, Availability: string(spec.Availability), Rev: store.Revision(max(version, 1) - 1),
	})
	if errdefs.IsConflict(err) {
		return apierror.Invalid("update out of sequence: node %s was changed by somebody else; look at it again", name)
	}
	if err != nil {
		return ms.cfg.Quorum.Explain("update node "+name, err)
	}

	if spec.Role != now.Spec.Role {
		if _, err := ms.cfg.Roles.Set(ctx, id, cluster.Role(spec.Role)); err != nil {
			return ms.explainRole(name, err)
		}
	}
	return ms.cfg.Quorum.Synced(ctx)
}

// checkProxyRemains refuses to opt the last host out of the routes, and to opt a worker in where that has no effect.
func (ms *Members) checkProxyRemains(ctx context.Context, now swarm.Node, spec swarm.NodeSpec) error {
	st := ms.cfg.LocalStore.Store()
	edge, _ := object.ReadEdge(ctx, st, store.ReadLocal) // unreadable settings count as the defaults
	hasProxy := func(spec swarm.NodeSpec) bool { return edge.Serves(spec.Role == swarm.NodeRoleWorker, spec.Labels) }
	isOptedIn := spec.Labels[api.LabelEdge] == "true" && now.Spec.Labels[api.LabelEdge] != "true"
	if isOptedIn && !hasProxy(spec) {
		return apierror.Conflict("%s is a worker, and only managers answer for routes: first run minictl cluster update --edge-hosts all",
			now.Description.Hostname)
	}
	if !hasProxy(now.Spec) || hasProxy(spec) {
		return nil
	}

	hosts, err := ms.ServiceNodes(ctx)
	if err != nil || slices.ContainsFunc(hosts, func(n object.Node) bool { return n.ID != now.ID && hasProxy(n.Spec) }) {
		return err
	}
	return object.RefuseIfRouted(ctx, st)
}

// checkNodeSpec refuses an update before any part of it is made.
func (ms *Members) checkNodeSpec(now swarm.Node, spec swarm.NodeSpec) error {
	name := now.Description.Hostname
	if spec.Role != now.Spec.Role {
		if err := ms.cfg.Roles.Check(cluster.NodeID(now.ID), cluster.Role(spec.Role)); err != nil {
			return ms.explainRole(name, err)
		}
	}

	if spec.Name != now.Spec.Name {
		return fmt.Errorf("node %s cannot be given another name: it is the daemon's --node-name: %w", name, errdefs.ErrNotImplemented)
	}
	for k := range spec.Labels {
		if strings.TrimSpace(k) == "" {
			return apierror.Invalid("invalid node label: the key is empty")
		}
	}
	if err := labelcheck.In(labelcheck.Node, spec.Labels).Without(labelcheck.In(labelcheck.Node, now.Spec.Labels)).Err(); err != nil {
		return err
	}
	if v, has := spec.Labels[api.LabelEdge]; has && v != "true" && v != "false" {
		return apierror.Invalid("invalid node label %s=%.40s: with the value false %s does not answer for routes, and with true it does",
			api.LabelEdge, v, name)
	}

	if v, has := spec.Labels[api.LabelPublicAddress]; has {
		if _, err := api.ParsePublicAddresses(v); err != nil {
			return apierror.Invalid("invalid node label %s=%.100s: %v", api.LabelPublicAddress, v, err)
		}
	}

	if m, err := ms.Member(now.ID); err == nil && m.Witness && spec.Availability != now.Spec.Availability {
		return apierror.Unsupported("node %s is a witness, which runs no containers: its availability is %s", name, now.Spec.Availability)
	}
	return nil
}

// swarmNodes returns members in docker's form, in the same order.
func (ms *Members) swarmNodes(ctx context.Context, members []cluster.Member, tls swarm.TLSInfo) ([]swarm.Node, error) {
	specs, err := node.Specs(ctx, ms.cfg.LocalStore.Store())
	if err != nil {
		return nil, err
	}

	out := make([]swarm.Node, 0, len(members))
	for _, m := range members {
		// A client that got an old role with a new version would restore that role.
		m.Role = cmp.Or(ms.stored(ctx, string(m.ID)).Role, m.Role)

		n := swarmNode(m, swarm.NodeRole(roleOf(m)), specs[m.ID])
		n.Description.TLSInfo = tls
		out = append(out, n)
	}
	return out, nil
}

// storedNode is what must be read from the store, which the members follow with a delay.
type storedNode struct {
	Role    cluster.Role
	Leaving bool
}

func (ms *Members) stored(ctx context.Context, id string) (n storedNode) {
	_, _ = store.GetJSON(ctx, ms.cfg.LocalStore.Store(), keyspace.NodePrefix+id, false, &n) // the member's record will do
	return n
}

func swarmNode(m cluster.Member, role swarm.NodeRole, spec cluster.NodeSpec) swarm.Node {
	n := swarm.Node{
		// Versions start at 1: a 0 is omitted from the JSON, and Portainer would have none to send back.
		ID: string(m.ID), Meta: swarm.Meta{Version: swarm.Version{Index: uint64(spec.Rev) + 1}, CreatedAt: m.Joined, UpdatedAt: m.Joined},
		Spec: swarm.NodeSpec{
			Annotations: swarm.Annotations{Labels: map[string]string{}},
			Role:        role, Availability: swarm.NodeAvailabilityActive,
		},
		Description: swarm.NodeDescription{
			Hostname: m.Name, Platform: swarm.Platform{Architecture: object.Machine(m.Arch), OS: m.OS},
			Resources: swarm.Resources{NanoCPUs: int64(m.CPUs) * 1e9, MemoryBytes: m.Memory},
			Engine:    swarm.EngineDescription{EngineVersion: m.Version, Plugins: builtinPlugins(), Labels: m.Labels},
		},
		Status: swarm.NodeStatus{State: swarm.NodeStateDown, Message: "heartbeat failure"},
	}

	object.AddDevices(&n, m.Devices)
	maps.Copy(n.Spec.Labels, spec.Labels)
	if spec.Availability != "" {
		n.Spec.Availability = swarm.NodeAvailability(spec.Availability)
	}
	if m.Witness {
		n.Spec.Availability = swarm.NodeAvailabilityDrain // docker's word for a node that takes no containers
	}
	if m.Addr.IsValid() {
		n.Status.Addr = m.Addr.Addr().String()
	}

	if m.Alive() {
		n.Status.State, n.Status.Message = swarm.NodeStateReady, ""
	}

	if role == swarm.NodeRoleManager {
		n.ManagerStatus = &swarm.ManagerStatus{Leader: m.Leader, Reachability: swarm.ReachabilityReachable}
		if m.Addr.IsValid() {
			n.ManagerStatus.Addr = m.Addr.String()
		}
		if !m.Alive() {
			n.ManagerStatus.Reachability = swarm.ReachabilityUnreachable
		}
	}
	return n
}

// NodeRemove removes a host with its addresses, its endpoints and its vote.
// A live host is refused unless forced. It then continues alone, and the others reject its traffic.
func (ms *Members) NodeRemove(ctx context.Context, ref string, force bool) error {
	m, err := ms.Member(ref)
	if err != nil {
		return err
	}

	if !force && !m.Alive() {
		if err := ms.checkNoData(ctx, m.Node); err != nil {
			return err
		}
	}

	err = ms.cfg.Membership.Remove(ctx, cmp.Or(m.Name, string(m.ID)), force)
	if errdefs.IsUnavailable(err) {
		return ms.cfg.Quorum.Explain("remove node "+m.Name, err)
	}
	if err != nil {
		return err
	}
	return ms.cfg.Quorum.Synced(ctx)
}

// Member finds a host by ID, name, prefix of the ID, or "self".
func (ms *Members) Member(ref string) (cluster.Member, error) {
	if ref == "self" {
		ref = string(ms.cfg.Cluster.Self().ID)
	}
	return pickMember(ms.cfg.Cluster.Members(), ref)
}

func pickMember(all []cluster.Member, ref string) (cluster.Member, error) {
	// A host chooses its own name, and must not get the commands for another by taking that one's ID.
	if i := slices.IndexFunc(all, func(m cluster.Member) bool { return string(m.ID) == ref }); i >= 0 {
		return all[i], nil
	}

	var found []cluster.Member
	for _, m := range all {
		if m.Name == ref {
			return m, nil
		}
		if ref != "" && strings.HasPrefix(string(m.ID), ref) {
			found = append(found, m)
		}
	}

	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return cluster.Member{}, apierror.NotFound("node %s not found", ref)
	}
	return cluster.Member{}, apierror.Invalid("node %s is ambiguous (%d matches found)", ref, len(found))
}
