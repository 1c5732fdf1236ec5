package services_test

import (
	"context"
	"fmt"
	"net/netip"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/files"
	"github.com/minictl/minictl/cmd/internal/services/leader"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	runtime "github.com/minictl/minictl/runtime/container"
	runtimeimage "github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/volume"
)

// host is a machine without a kernel: its containers, which outlive its daemon, and the daemon, whose cluster and services are the
// real ones. It is the engine that these ask.
type host struct {
	sim   *simulation
	index int
	addr  netip.AddrPort
	cfg   cluster.Config
	skew  atomic.Int64 // of the clock that it leads by, as a time.Duration

	failsStarts atomic.Bool

	mu         sync.Mutex
	off        bool // without power
	containers map[string]*box
	listeners  []chan events.Message
	volumes    []volume.Instance
	made       int

	// While a daemon runs.
	cluster *cluster.Cluster
	control *control.Control
	keeper  *control.PartitionMerger
	stacks  *stack.Stacks
	met     bool // it has heard all others since it began
	end     func()
	disk    disk

	announced sync.Map // the run of ContainerAwaitRestart, by container
}

// simPID is above the kernel's limit, so that /proc has no such process.
const simPID = 1 << 23

// box is a container, which has an address.
type box struct {
	container.InspectResponse
	addr netip.Addr
	deaf []string // hosts that may have missed the withdrawal
}

func newHost(s *simulation, index int, dir string) *host {
	h := &host{
		sim: s, index: index, addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 9, 0, byte(index + 1)}), cluster.ControlPort),
		containers: map[string]*box{},
	}
	h.cfg = cluster.Config{
		Kinds: slices.Concat(control.Kinds(nil), stack.Kinds(nil), snapshot.Kinds()),
		Dir:   filepath.Join(dir, fmt.Sprint(index)), Name: fmt.Sprint("host", index+1), Version: "test", Log: s.log(index), Network: s.net.Wire(h.addr.Addr()),
	}
	return h
}

// boot powers the machine on and starts its daemon, unless that runs.
func (h *host) boot() {
	if h.up() {
		return
	}

	members := make(chan struct{}, 1)
	wake := func() {
		select {
		case members <- struct{}{}:
		default:
		}
	}
	c, err := cluster.Open(context.Background(), h.cfg)
	if err != nil {
		h.sim.t.Fatal(err)
	}
	c.Start(cluster.Handlers{OnMembers: wake, Calls: h.removalHandlers()})

	h.mu.Lock()
	h.off, h.cluster, h.met = false, c, false
	h.control = control.New(control.Config{
		Store: c.LocalStore.Store(), Cluster: h, Addresses: h, Sealer: c.Secrets, Images: h, Log: h.cfg.Log,
	})
	h.stacks = h.newStacks()
	h.keeper = control.NewPartitionMerger(h.control, append(kinds.Base(), control.Kinds(h.control)...), c.Partitions)
	h.mu.Unlock()

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	h.end = func() { cancel(); wg.Wait() }
	run := func(do func(context.Context) error) {
		wg.Go(func() {
			if err := do(ctx); err != nil && ctx.Err() == nil {
				h.sim.t.Errorf("%s: %v", h.cfg.Name, err)
			}
		})
	}

	self := func() string { return string(c.View.Self().ID) }
	runner := leadership.Runner{Log: h.cfg.Log, IsLeader: h.leads}
	orchestrator := leader.Loop(leader.Config{
		Log: h.cfg.Log, Store: c.LocalStore.Store(), Node: self, Nodes: h.nodes, NodesChanged: members, Addresses: h, Now: h.now,
	})
	wg.Go(func() {
		runner.Run(ctx, orchestrator, leadership.Loop{Name: "rollouts", Run: h.stacks.Lead},
			leadership.Loop{Name: "secret updates", Run: h.stacks.UpdateContents}, leadership.Loop{Name: "previews", Run: h.stacks.ExpirePreviews})
	})

	run(agent.New(agent.Config{
		Log: h.cfg.Log, Store: c.LocalStore.Store(), Node: self, Containers: h, Crashes: h, Images: h, Volumes: h, Balancer: h, Edge: h, Ports: h,
		Files:      h.files(),
		HasLeader:  func() bool { return c.View.Status().HasLeader },
		IsElecting: func() bool { return !c.LocalStore.HasLeader() && c.LocalStore.LeaderExpected() },
		Alive:      func(node string) bool { return slices.Contains(h.alive(), cluster.NameOf(c.View.Members(), node)) },
	}).Run)

	run(h.keeper.Run)
	run(func(ctx context.Context) error {
		h.forgetEnded(ctx)
		if err := c.Endpoints.CaughtUp(ctx); err != nil {
			return err
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.met = true
		return nil
	})

	run(func(ctx context.Context) error {
		specs, err := node.Watch(ctx, c.LocalStore.Store())
		for range specs {
			wake()
		}
		return err
	})
}

func (h *host) now() time.Time { return time.Now().Add(time.Duration(h.skew.Load())) }

func (h *host) files() files.Tasks {
	return files.Tasks{
		Source: files.Source{Store: h.cluster.LocalStore.Store(), Open: h.cluster.Secrets.Open}, Dir: filepath.Join(h.cfg.Dir, "tasks"), Hostname: h.cfg.Name,
	}
}

func (h *host) up() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.cluster != nil
}

// kill ends the daemon, which cannot say goodbye.
func (h *host) kill() {
	if !h.up() {
		return
	}
	h.sim.cut(func(a, b *host) bool { return a == h || b == h })
	h.end()
	h.mu.Lock()
	c := h.cluster
	h.cluster, h.control, h.listeners = nil, nil, nil
	h.mu.Unlock()
	if err := c.Close(); err != nil {
		h.sim.t.Errorf("close %s: %v", h.cfg.Name, err)
	}
	h.sim.cut(nil)
}

// cutPower ends all that runs on the machine.
func (h *host) cutPower() {
	h.kill()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.off = true
	for _, c := range h.containers {
		if c.State.Status == container.StateRunning {
			c.State.Status, c.State.ExitCode, c.State.Pid = container.StateExited, 137, 0
		}
	}
}

// forgetEnded withdraws the records of containers that have ended while no daemon ran.
func (h *host) forgetEnded(ctx context.Context) {
	var gone []string
	h.mu.Lock()
	for _, r := range h.cluster.Endpoints.Own() {
		if c := h.containers[r.ID]; c == nil || c.State.Status != container.StateRunning {
			gone = append(gone, r.ID)
		}
	}
	h.mu.Unlock()
	h.publish(ctx, nil, gone)
}

// publish announces containers as the engine does, with a bounded wait for slow hosts.
func (h *host) publish(ctx context.Context, put []cluster.Record, del []string) (missing []string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for {
		missing, err := h.cluster.Endpoints.Publish(ctx, put, del)
		if err != nil {
			h.sim.t.Errorf("%s publishes: %v", h.cfg.Name, err)
		}
		if len(missing) == 0 || !sleep(ctx, 100*time.Millisecond) {
			return missing
		}
	}
}

// The engine, as far as containers go.

func (h *host) record(id string) cluster.Record {
	h.mu.Lock()
	defer h.mu.Unlock()
	return cluster.Record{
		ID: id, Network: shop, Container: id, Name: id, MAC: "02:42:0a:00:00:02", Address: h.containers[id].addr, PrefixLen: 8,
	}
}

// set changes a container and emits an event.
func (h *host) set(ref string, state container.ContainerState, code int) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.containers[ref]
	if c == nil {
		return errdefs.ErrNotFound
	}
	c.State.Status, c.State.ExitCode = state, code
	c.State.Pid = 0
	if state == container.StateRunning {
		c.State.Pid = simPID
	}
	for _, l := range h.listeners {
		l <- events.Message{Type: events.ContainerEventType, Actor: events.Actor{ID: ref, Attributes: c.Config.Labels}}
	}
	return nil
}

func (h *host) ContainerCreate(_ context.Context, name string, _ api.CreateOptions, req container.CreateRequest) (container.CreateResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.made++
	h.containers[name] = &box{
		container.InspectResponse{ID: name, Config: req.Config, State: &container.State{Status: container.StateCreated, Health: &container.Health{Status: container.Healthy}}},
		netip.AddrFrom4([4]byte{10, byte(h.index + 1), byte(h.made >> 8), byte(h.made)}), nil,
	}
	return container.CreateResponse{ID: name}, nil
}

func (h *host) ContainerStartOn(ctx context.Context, ref string, terms volume.MountRequirements) error {
	if h.failsStarts.Load() {
		return errdefs.ErrNotFound.WithMessage("no such program")
	}
	for name, id := range terms.Identities {
		c, _ := object.Node{Volumes: h.Instances()}.Volume(name)
		if err := c.Check(id); err != nil {
			return err
		}
	}

	all, _ := h.ContainerList(ctx, api.ListOptions{All: true})
	for _, c := range all {
		if c.State == container.StateRunning && !terms.Overlaps && strings.HasPrefix(c.ID, strings.TrimSuffix(ref, path.Ext(ref))+".") {
			return &volume.BusyError{Writer: volume.Writer{Name: c.ID}, Why: "is the same replica"}
		}
	}

	if err := h.set(ref, container.StateRunning, 0); err != nil {
		return err
	}
	h.sim.begins(ref)
	h.sim.checkWriter(h, ref)
	h.publish(ctx, []cluster.Record{h.record(ref)}, nil)
	return nil
}

// ContainerStop tells a container to stop, which takes it a second.
func (h *host) ContainerStop(ctx context.Context, ref, _ string, _ *int) error {
	h.mu.Lock()
	c := h.containers[ref]
	h.mu.Unlock()
	if c == nil {
		return errdefs.ErrNotFound
	}
	if now, _ := h.ContainerInspect(ctx, ref, false); now.State != nil && now.State.Status == container.StateRestarting {
		return h.set(ref, container.StateExited, now.State.ExitCode)
	}
	h.sim.stops(ref, slices.DeleteFunc(h.alive(), func(name string) bool { return slices.Contains(c.deaf, name) }))
	sleep(ctx, time.Second)
	return h.exits(ctx, ref, 143)
}

// exits ends a container.
func (h *host) exits(ctx context.Context, ref string, code int) error {
	if err := h.set(ref, container.StateExited, code); err != nil {
		return err
	}
	h.publish(ctx, nil, []string{ref})
	return nil
}

func (h *host) ContainerRename(context.Context, string, string) error {
	return errdefs.ErrNotImplemented
}

func (h *host) ContainerRemove(ctx context.Context, ref string, _, _ bool) error {
	h.publish(ctx, nil, []string{ref})
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.containers, ref)
	return nil
}

func (h *host) ContainerInspect(_ context.Context, ref string, _ bool) (container.InspectResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.containers[ref]
	if c == nil {
		return container.InspectResponse{}, errdefs.ErrNotFound
	}
	out, state := c.InspectResponse, *c.State
	out.State = &state
	return out, nil
}

func (h *host) ContainerList(context.Context, api.ListOptions) ([]container.Summary, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []container.Summary
	for _, c := range h.containers {
		out = append(out, container.Summary{ID: c.ID, Names: []string{"/" + c.ID}, Labels: c.Config.Labels, State: c.State.Status})
	}
	return out, nil
}

func (h *host) FollowEvents(context.Context, api.Filters) <-chan events.Message {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := make(chan events.Message, 10000)
	h.listeners = append(h.listeners, l)
	return l
}

// Serve and Withdraw are agent.Balancer.

func (h *host) Serve(ctx context.Context, ref string, t *object.Task) ([]string, error) {
	if c, err := h.ContainerInspect(ctx, ref, false); err != nil || c.State.Status != container.StateRunning {
		return nil, errdefs.ErrConflict
	}
	r := h.record(ref)
	r.Service = &cluster.Service{ID: t.Service, Names: []string{t.Name}}
	return h.publish(ctx, []cluster.Record{r}, nil), nil
}

func (h *host) Withdraw(ctx context.Context, ref string) ([]string, error) {
	if c, err := h.ContainerInspect(ctx, ref, false); err != nil || c.State.Status != container.StateRunning {
		return nil, nil
	}
	before := h.alive()
	missing := h.publish(ctx, []cluster.Record{h.record(ref)}, nil)
	after := h.alive()

	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.containers[ref]
	c.deaf = slices.Clone(missing)
	for _, other := range h.sim.hosts {
		if name := other.cfg.Name; !slices.Contains(before, name) || !slices.Contains(after, name) {
			c.deaf = append(c.deaf, name)
		}
	}
	return missing, nil
}

// alive are the hosts that this one hears.
func (h *host) alive() (names []string) {
	for _, m := range h.cluster.View.Members() {
		if m.Alive() {
			names = append(names, m.Name)
		}
	}
	return names
}

func (h *host) ImageInspect(context.Context, string) (image.InspectResponse, error) {
	return image.InspectResponse{}, nil
}
func (h *host) PullFromMembers(context.Context, string, api.Progress) (bool, error) { return true, nil }
func (h *host) ImagePull(context.Context, string, string, string, api.Progress) error {
	return errdefs.ErrNotFound
}
func (h *host) ClosedPorts() []object.ClosedPort { return nil }
func (h *host) Resolve(_ context.Context, ref, _, _ string) runtimeimage.Resolution {
	return runtimeimage.Resolution{Ref: ref}
}
func (h *host) ContainerEnd(ref string) (stopped, interrupted bool) {
	c, err := h.ContainerInspect(context.Background(), ref, false)
	return false, err == nil && c.State.ExitCode == 137
}

func (h *host) Instance(name string) (volume.Instance, error) {
	c, exists := object.Node{Volumes: h.Instances()}.Volume(name)
	if !exists {
		return c, errdefs.ErrNotFound
	}
	return c, nil
}

func (h *host) Instances() []volume.Instance {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.volumes)
}

// What services have to know of the cluster.

// nodes are the hosts as the scheduler is told of them.
func (h *host) nodes(ctx context.Context) ([]object.Node, error) {
	specs, err := node.Specs(ctx, h.cluster.LocalStore.Store())
	if err != nil {
		return nil, err
	}

	var out []object.Node
	for _, m := range h.cluster.View.Members() {
		n := object.Node{Node: swarm.Node{ID: string(m.ID)}}
		n.Description.Hostname = m.Name
		n.Spec.Availability = swarm.NodeAvailability(specs[m.ID].Availability)
		if n.Spec.Availability == "" {
			n.Spec.Availability = swarm.NodeAvailabilityActive
		}

		switch {
		case m.Alive():
			n.Status.State = swarm.NodeStateReady
		case m.HostUp():
			n.Status.State = swarm.NodeStateUnknown
		default:
			n.Status.State = swarm.NodeStateDown
		}
		out = append(out, n)
	}
	return out, nil
}

func (h *host) ServiceNetworks(ctx context.Context, look func([]object.Network) error) error {
	p, _, err := store.Get(ctx, h.cluster.LocalStore.Store(), keyShop, false)
	if err != nil {
		return err
	}
	n := object.Network{Network: swarm.Network{ID: shop}, Global: true, Unchanged: store.Cond{Key: keyShop, Rev: p.Rev}}
	n.Spec.Name = shop
	return look([]object.Network{n})
}

func (h *host) NodeList(ctx context.Context, _ api.Filters) ([]swarm.Node, error) {
	nodes, err := h.nodes(ctx)
	return object.SwarmNodes(nodes), err
}

func (h *host) ServiceNodes(ctx context.Context) ([]object.Node, error) { return h.nodes(ctx) }

func (h *host) NodeInspect(context.Context, string) (swarm.Node, error) {
	return swarm.Node{}, errdefs.ErrNotFound
}

func (h *host) WithLeader(ctx context.Context) (context.Context, context.CancelFunc) {
	return h.cluster.LocalStore.WithLeader(ctx, 2*time.Second)
}
func (h *host) Explain(what string, err error) error { return fmt.Errorf("%s: %w", what, err) }
func (h *host) Clustered() bool                      { return h.cluster.View.Clustered() }

// Synced waits for hosts that lag, for a while: they get it later.
func (h *host) Synced(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	_ = h.cluster.LocalStore.Synced(ctx)
	return nil
}

// Services' addresses are keys of the store, each with its service's ID.

const keyAddresses = "address/" + shop + "/"

// leased is an address's value, as far as the cluster reads it.
const leased = `{"node":"","endpoint":%q}`

func (h *host) ServiceAddresses(ctx context.Context, _ string, s *object.Service) (out []netip.Prefix, take store.Txn, err error) {
	held, _, err := h.cluster.LocalStore.Store().Range(ctx, keyAddresses, true)
	if err != nil {
		return nil, take, err
	}

	value := fmt.Sprintf(leased, s.ID)
	taken := map[string]store.Pair{}
	a := netip.MustParseAddr("10.0.0.2")
	for _, p := range held {
		taken[p.Key] = p
		if string(p.Value) == value {
			a = netip.MustParseAddr(p.Key[len(keyAddresses):])
		}
	}

	for p, ok := taken[keyAddresses+a.String()]; ok && string(p.Value) != value; p, ok = taken[keyAddresses+a.String()] {
		a = a.Next()
	}

	key := keyAddresses + a.String()
	take = store.Txn{If: []store.Cond{{Key: key, Rev: taken[key].Rev}}, Then: []store.Op{{Key: key, Value: []byte(value)}}}
	return []netip.Prefix{netip.PrefixFrom(a, 24)}, take, nil
}

func (h *host) CheckFixed(context.Context, *object.Service, string, netip.Addr, func(string) bool) error {
	return nil
}
func (h *host) Reassign(context.Context, *object.Task, func(string, string) bool) error { return nil }

func (h *host) FreeServiceAddresses(ctx context.Context, uses func(network, service string) bool) error {
	held, _, err := h.cluster.LocalStore.Store().Range(ctx, keyAddresses, false)
	if err != nil {
		return err
	}

	for _, p := range held {
		var service string
		if _, err := fmt.Sscanf(string(p.Value), leased, &service); err != nil {
			return err
		}
		if uses(shop, service) {
			continue
		}
		_, err := h.cluster.LocalStore.Store().Txn(ctx, store.Txn{If: []store.Cond{{Key: p.Key, Rev: p.Rev}}, Then: []store.Op{{Key: p.Key, Delete: true}}})
		if err != nil && !errdefs.IsConflict(err) {
			return err
		}
	}
	return nil
}

// sleep reports whether ctx has lasted.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func (h *host) List(string, *object.Task) {}

func (h *host) SetEdge(context.Context, string, runtime.Edge) error { return nil }
func (h *host) EdgeAddress(string) netip.Addr                       { return netip.Addr{} }

func (h *host) ContainerCommands(string) (stoppedByUser, inProgress bool) { return false, false }

func (h *host) ContainerAwaitRestart(ref string, run object.Status, isAutomatic bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.containers[ref]
	if c == nil || c.State.Status != container.StateExited {
		return errdefs.ErrConflict
	}
	c.State.Status = container.StateRestarting
	h.announced.Store(ref, &run)
	c.RestartCount++
	if !isAutomatic {
		c.RestartCount = 0
	}
	return nil
}

func (h *host) ContainerAnnouncedRun(ref string) *object.Status {
	stored, _ := h.announced.Load(ref)
	run, _ := stored.(*object.Status)
	return run
}

func (h *host) ContainerRestartOn(ctx context.Context, ref string, terms volume.MountRequirements) error {
	return h.ContainerStartOn(ctx, ref, terms)
}

func (h *host) AppendToLog(string, string) error { return nil }

func (h *host) OOMKills(string) int { return 0 }

func (h *host) StackLimitReached(string) int64 { return 0 }

func (*host) Keep(context.Context, object.Replica, *object.Task) (map[string][]netip.Addr, error) {
	return nil, nil
}
