package members

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/quorum/summary"
	"github.com/minictl/minictl/netdriver/ipam"
)

// ClusterStatus describes the state of the cluster, in figures and in sentences.
func (ms *Members) ClusterStatus(ctx context.Context) (api.ClusterStatus, error) {
	v := ms.cfg.Quorum.View()
	v.Lags, v.Stopped = ms.cfg.LocalStore.Lags(ctx), ms.cfg.LocalStore.Stopped()
	if v.Clustered && !v.Status.HasLeader {
		v.Reserves = ms.cfg.Leases.Left(ctx)
	}

	s := ms.figures(ctx, v)
	s.Summary = v.Summary()
	if s.Standing != "" { // all else that it knows is the original's past
		return s, nil
	}

	ms.showStore(&s)
	if v.Clustered {
		s.Summary = append(s.Summary, v.Roles(ms.cfg.Trust.Exposed(ctx))...)
	}

	s.Summary = append(s.Summary, ms.cfg.Leases.Conflicts(ctx)...)
	if words := ms.cfg.Repairer.Summary(); words != "" {
		s.Summary = append(s.Summary, strings.ToUpper(words[:1])+words[1:]+".")
	}
	return s, nil
}

// Warnings returns the problems of the status that only this host knows of. As warnings of info they reach the managers, and doctor.
func (ms *Members) Warnings(ctx context.Context) (out []string) {
	for _, w := range append(summary.Stopped(ms.cfg.LocalStore.Stopped()), ms.cfg.Leases.Conflicts(ctx)...) {
		out = append(out, "WARNING: "+w)
	}
	return out
}

// BriefStatus is ClusterStatus without the sentences, and without what other hosts would have to be asked for.
func (ms *Members) BriefStatus(ctx context.Context) api.ClusterStatus {
	s := ms.figures(ctx, ms.cfg.Quorum.View())
	ms.showStore(&s)
	return s
}

func (ms *Members) figures(ctx context.Context, v summary.View) api.ClusterStatus {
	s := api.ClusterStatus{
		ClusterID: ms.cfg.Cluster.ID(),
		Epoch:     ms.cfg.Cluster.Epoch(),
		State:     "single",
		Self:      string(v.Self.ID),
		Protocol:  node.Protocol,
		Nodes:     []api.ClusterNodeStatus{},
		Clocks:    wrongClocks(v.Status.Clocks),
	}
	if v.Clustered {
		s.State, s.LastContact = "cluster", v.Status.LastContact
		s.Encryption = string(ms.cfg.Encryption.Phase(ctx))
		s.PrivateOnly = ms.cfg.Encryption.Keys().PrivateOnly
	}

	if f := v.Status.Fork; f != nil {
		s.Fork = &api.ClusterFork{Halted: f.Halted}
		s.Fork.Cause, s.Fork.Advice = v.Fork()
		for _, id := range f.Members {
			s.Fork.Hosts = append(s.Fork.Hosts, ms.nodeName(string(id)))
		}
	}

	if id, ok := ms.cfg.LocalStore.Leader(); ok {
		s.Leader = string(id)
	}

	specs, _ := node.Specs(ctx, ms.cfg.LocalStore.Store()) // the status is needed most when the store fails
	votes := slices.ContainsFunc(v.Members, func(m cluster.Member) bool { return m.Voter })
	for _, m := range v.Members {
		n := nodeStatus(m, specs[m.ID], v.Lags)
		if v.Self.IsWorker() && !votes && !m.Witness { // there is an external store, or no manager has answered yet
			n.Role, n.Behind = string(n.NodeRole), nil
		}
		s.Nodes = append(s.Nodes, n)
	}
	ms.showPaths(s.Nodes, v.Members)
	showClones(&s, v)
	return s
}

func nodeStatus(m cluster.Member, spec cluster.NodeSpec, lags map[cluster.NodeID]uint64) api.ClusterNodeStatus {
	n := api.ClusterNodeStatus{
		ID: string(m.ID), Name: m.Name, Role: "learner", Status: "Down", Leader: m.Leader, Endpoints: m.Endpoints, Version: m.Version,
		NodeRole: roleOf(m), Witness: m.Witness, Awaited: m.Awaited, OtherProtocol: m.OtherProtocol,
	}
	if m.Addr.IsValid() {
		n.Addr = m.Addr.String()
	}
	if m.DataPath.IsValid() {
		n.DataPathAddr = m.DataPath.String()
	}

	switch {
	case m.IsWorker():
		n.Role = "worker"
	case m.Witness && m.Voter:
		n.Role = "witness"
	case m.Witness:
		n.Role = "witness, no vote"
	case m.Voter:
		n.Role = "voter"
	}

	if m.Alive() {
		n.Status = "Ready"
	}
	if spec.Availability != string(swarm.NodeAvailabilityActive) {
		n.Availability = spec.Availability
	}

	if behind, known := lags[m.ID]; known {
		n.Behind = &behind
	}
	return n
}

// showStore adapts a status to a cluster with an external store.
func (ms *Members) showStore(s *api.ClusterStatus) {
	s.Store = ms.cfg.Cluster.ExternalStore()
	if s.Store == "" {
		return
	}
	scheme, _, _ := strings.Cut(s.Store, "://")
	for i, n := range s.Nodes {
		if n.NodeRole != api.RoleWorker {
			s.Nodes[i].Role = scheme + " client"
		}
	}
	hosts := 0
	if s.State == "cluster" {
		hosts = len(s.Nodes)
	}
	if s.Fork != nil && s.Fork.Halted {
		return // the summary says that
	}

	storeErr := ms.cfg.LocalStore.StoreError()
	if storeErr != nil {
		s.StoreError = apierror.Sentence(storeErr)
	}
	s.Summary = summary.Store(s.Store, hosts, storeErr, summary.Down(ms.cfg.Cluster.Members()))
}

// SwarmInfo describes the cluster where docker info has its swarm.
func (ms *Members) SwarmInfo(ctx context.Context) swarm.Info {
	if !ms.cfg.Cluster.Clustered() {
		return swarm.Info{LocalNodeState: swarm.LocalNodeStateInactive, RemoteManagers: []swarm.Peer{}}
	}

	self, members := ms.cfg.Cluster.Self(), ms.cfg.Cluster.Members()
	s := swarm.Info{NodeID: string(self.ID), NodeAddr: self.Addr.Addr().String(), LocalNodeState: swarm.LocalNodeStateActive}
	for _, m := range members {
		if !m.IsWorker() {
			s.RemoteManagers = append(s.RemoteManagers, swarm.Peer{NodeID: string(m.ID), Addr: m.Addr.String()})
		}
	}
	if err := ms.errCopy(); err != nil {
		s.Error = apierror.Sentence(err)
	} else if f := ms.cfg.Cluster.Status().Fork; f != nil && f.Halted {
		s.Error = "the cluster's state has gone back in time: see `minictl cluster status`"
	}
	if self.IsWorker() {
		return s
	}

	s.ControlAvailable, s.Nodes, s.Managers = true, len(members), len(s.RemoteManagers)
	s.Cluster = &swarm.ClusterInfo{ID: ms.cfg.Cluster.ID(), TLSInfo: ms.tlsInfo(ctx), DataPathPort: uint32(self.DataPathPort)}
	if p, ok, err := networks.ChosenPools(ctx, ms.cfg.LocalStore.Store(), false); err == nil && ok {
		s.Cluster.DefaultAddrPool, s.Cluster.SubnetSize = p.Bases, uint32(p.Bits)
	} else {
		for _, b := range ipam.DefaultOverlay() {
			s.Cluster.DefaultAddrPool, s.Cluster.SubnetSize = append(s.Cluster.DefaultAddrPool, b.Base), uint32(b.Size)
		}
	}

	ms.showSettings(ctx, &s)
	return s
}

// SwarmState returns the Swarm header of /_ping.
func (ms *Members) SwarmState(context.Context) string {
	switch {
	case !ms.cfg.Cluster.Clustered():
		return "inactive"
	case ms.cfg.Cluster.Self().IsWorker():
		return "active/worker"
	}
	return "active/manager"
}

// WitnessNotice says that this host runs no containers, and which hosts do.
func (ms *Members) WitnessNotice() string {
	where := "a host that is a member"
	if names := summary.Names(cluster.Hosts(ms.cfg.Cluster.Members())); len(names) > 0 {
		where = strings.Join(names, " or ")
	}
	return fmt.Sprintf("this host is a witness: it votes in its cluster and runs no containers: ask %s", where)
}

func (ms *Members) nodeName(id string) string { return cluster.NameOf(ms.cfg.Cluster.Members(), id) }
