package transfer_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/files"
	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/cmd/internal/services/leader"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/cmd/internal/services/stack"
	"github.com/minictl/minictl/cmd/internal/transfer/move"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/wait"
)

// simCluster is hosts in virtual time, with the product's services, stacks, volumes, moves and snapshots. It has neither raft nor
// gossip: all daemons share one store, and the first manager that is up leads.
type simCluster struct {
	t     *testing.T
	dir   string
	store *memstore.Store

	// crashIn counts down the calls between hosts and the writes to the store. At 0, crashVictim is killed.
	crashIn     atomic.Int64
	crashVictim atomic.Pointer[daemon]

	mu      sync.Mutex // guards what follows, and the hosts and their containers. The test's goroutine can read what only it writes.
	hosts   []*host
	joined  int
	lastPID int
}

// host is a machine, whose disk and containers outlive its daemon.
type host struct {
	name, root          string
	state               swarm.NodeState // as the others see it
	isWorker, isDrained bool
	containers          map[string]*simContainer
	daemon              *daemon // the last one
}

// daemon is one run of a host's daemon. It stands in for the cluster and the engine on which the product's parts are built.
type daemon struct {
	irrelevant
	*simCluster
	*eventlog.Feed
	host *host

	ctx          context.Context
	cancel       context.CancelFunc
	loops        sync.WaitGroup
	nodesChanged wait.Wakeup
	handlers     rpc.Handlers

	db        *state.DB
	volumes   *volumes.Volumes
	control   *control.Control
	stacks    *stack.Stacks
	mover     *move.Mover
	snapshots *snapshot.Host
	copies    *snapshot.Coordinator
}

func (c *simCluster) must(errs ...error) {
	c.t.Helper()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// change edits hosts, and tells the leader.
func (c *simCluster) change(edit func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	edit()
	for _, h := range c.hosts {
		h.daemon.nodesChanged.Send()
	}
}

func (c *simCluster) hostsWhere(matches func(*host) bool) []*host {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.hosts), func(h *host) bool { return !matches(h) })
}

func (h *host) isUp() bool { return h.state == swarm.NodeStateReady }

func (h *host) isLiveManager() bool { return h.isUp() && !h.isWorker }

func (c *simCluster) addHost() {
	c.joined++
	name := fmt.Sprintf("host%02d", c.joined)
	h := &host{name: name, root: c.dir + "/" + name, containers: map[string]*simContainer{}}
	c.must(os.MkdirAll(h.root+"/volumes", 0o700))
	c.boot(h)
	c.change(func() { c.hosts = append(c.hosts, h) })
}

func (c *simCluster) removeHost(h *host) {
	c.switchOff(h)
	c.change(func() { c.hosts = slices.DeleteFunc(c.hosts, func(other *host) bool { return other == h }) })
}

// kill ends a daemon's access to other hosts, the store and its database. The containers go on.
func (d *daemon) kill(seenAs swarm.NodeState) {
	d.cancel()
	_ = d.db.Close()
	d.change(func() { d.host.state = seenAs })
}

func (c *simCluster) switchOff(h *host) {
	h.daemon.kill(swarm.NodeStateDown)
	h.daemon.loops.Wait()
	c.change(h.interruptContainers)
}

// boot starts a daemon, wired as in package daemon.
func (c *simCluster) boot(h *host) {
	db, err := state.Open(h.root + "/state.db")
	c.must(err)
	d := &daemon{simCluster: c, Feed: eventlog.New(), host: h, db: db, nodesChanged: wait.NewWakeup()}
	d.ctx, d.cancel = context.WithCancel(c.t.Context())

	log := slog.New(slog.DiscardHandler)
	if *showLogs {
		log = slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})).With("host", h.name)
	}
	st := daemonStore{Store: c.store, daemon: d}
	self := func() string { return h.name }
	always := func() bool { return true }

	needs := &inuse.Checker{Store: st, Cluster: d, Peers: d, HasLeader: always, Node: d.NodeInspect, Explain: d.Explain}
	d.volumes = volumes.New(volumes.Config{
		Log: log, Events: d.Feed, State: db, Dir: h.root + "/volumes", Needs: needs, Processes: d.processes,
		RootFS: func(_ context.Context, _ string, use func(string) error) error { return use(h.root) },
	})
	d.restoreVolumes()
	d.snapshots, err = snapshot.NewHost(snapshot.HostConfig{
		Log: log, Node: self, Peers: d, Containers: d, Volumes: d.volumes, Dir: h.root + "/copies",
	})
	c.must(err)
	noFailures := func(context.Context, api.VerdictRequest) (api.VerdictResponse, error) {
		return api.VerdictResponse{}, nil
	}
	pinToData := func(ctx context.Context) error { return d.stacks.PinToData(ctx) }
	d.copies = snapshot.NewCoordinator(snapshot.Config{
		Log: log, Cluster: d, Store: st, Peers: d, Nodes: d, Explain: d.Explain, Verdicts: noFailures, PinToData: pinToData,
	})
	d.mover = move.New(move.Config{
		Log: log, Cluster: d, Store: st, Peers: d, Nodes: d, Containers: d, Volumes: d.volumes, Images: d, Explain: d.Explain,
		Fetch: func(context.Context, string, string) error { return nil }, ConvertLeftovers: d.copies.ConvertLeftovers, PinToData: pinToData,
	})
	d.control = control.New(control.Config{
		Log: log, Store: st, Cluster: d, Images: d, Sealer: d, PinToData: pinToData,
		ConvertLeftovers: func(ctx context.Context, nodeID string, names []string) error {
			return d.copies.ConvertLeftovers(ctx, nodeID, names, d)
		},
	})
	d.stacks = &stack.Stacks{Log: log, Services: control.Reporter{Control: d.control, Observe: c.observe}, Logs: d, Copier: d.copies}
	d.handlers = slices.Concat(d.snapshots.Handlers(), d.mover.Handlers(), needs.Handlers())
	c.change(func() {
		h.daemon = d
		h.state = swarm.NodeStateReady
	})

	tasks := agent.New(agent.Config{
		Log: log, Store: st, Node: self, Containers: d, Crashes: d, Images: d, Balancer: d, Edge: d, Ports: d,
		Volumes: d.volumes.Inventory, Snapshots: d.snapshots.NewestSnapshots,
		HasLeader: always, Alive: func(string) bool { return true },
		Files: files.Tasks{Source: files.Source{Store: st, Open: d.Open}, Dir: h.root + "/tasks", Hostname: h.name},
	})
	for _, run := range []func(context.Context) error{tasks.Run, d.mover.Run, d.snapshots.CollectGarbage, d.snapshots.KeepRoom} {
		d.loops.Go(func() { _ = run(d.ctx) })
	}

	runner := leadership.Runner{Log: log, IsLeader: func() bool { return c.leader() == d }}
	orchestrator := leader.Loop(leader.Config{
		Log: log, Store: st, Node: self, Nodes: c.ServiceNodes, NodesChanged: d.nodesChanged, Addresses: d,
	})
	d.loops.Go(func() {
		runner.Run(d.ctx, orchestrator, leadership.Loop{Run: d.stacks.Lead}, leadership.Loop{Run: d.copies.Lead})
	})
}

func (c *simCluster) leader() *daemon {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.hosts, (*host).isLiveManager); i >= 0 {
		return c.hosts[i].daemon
	}
	return nil
}

func (c *simCluster) observe(ctx context.Context, _ map[string]bool) (servicestatus.Facts, error) {
	facts := servicestatus.Facts{Now: time.Now(), Nodes: map[string]object.Node{}}
	nodes, err := c.ServiceNodes(ctx)
	for _, n := range nodes {
		facts.Nodes[n.ID] = n
	}
	return facts, err
}

func (c *simCluster) ServiceNodes(context.Context) (nodes []object.Node, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range c.hosts {
		n := swarm.Node{ID: h.name, Description: swarm.NodeDescription{Hostname: h.name}, Status: swarm.NodeStatus{State: h.state}}
		n.Spec.Availability = swarm.NodeAvailabilityActive
		if h.isDrained {
			n.Spec.Availability = swarm.NodeAvailabilityDrain
		}
		if h.isWorker {
			n.Spec.Role = swarm.NodeRoleWorker
		}
		nodes = append(nodes, object.NodeOf(n))
	}
	return nodes, nil
}

func (c *simCluster) NodeList(ctx context.Context, _ api.Filters) ([]swarm.Node, error) {
	nodes, err := c.ServiceNodes(ctx)
	return object.SwarmNodes(nodes), err
}

func (c *simCluster) NodeInspect(ctx context.Context, ref string) (swarm.Node, error) {
	nodes, _ := c.NodeList(ctx, nil)
	if i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return n.ID == ref }); i >= 0 {
		return nodes[i], nil
	}
	return swarm.Node{}, errdefs.ErrNotFound
}

func (h *host) member() cluster.Member {
	m := cluster.Member{Node: cluster.Node{ID: cluster.NodeID(h.name), Name: h.name, Protocol: node.Protocol}}
	if h.isWorker {
		m.Role = cluster.Worker
	}
	if h.isUp() {
		m.State = cluster.Up
	}
	return m
}

func (c *simCluster) Members() (members []cluster.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range c.hosts {
		members = append(members, h.member())
	}
	return members
}

func (d *daemon) Self() cluster.Node {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.host.member().Node
}

// survives is a point at which a crash can happen. It reports whether this daemon still runs.
func (d *daemon) survives() bool {
	if d.crashIn.Add(-1) == 0 {
		d.crashVictim.Load().kill(swarm.NodeStateUnknown)
	}
	return d.ctx.Err() == nil
}

func (c *simCluster) liveDaemon(name string) *daemon {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.hosts, func(h *host) bool { return h.name == name && h.isUp() }); i >= 0 {
		return c.hosts[i].daemon
	}
	return nil
}

func (d *daemon) Send(ctx context.Context, to cluster.NodeID, req rpc.Request) (io.ReadCloser, error) {
	isAlive := d.survives()
	peer := d.liveDaemon(string(to))
	if !isAlive || peer == nil {
		return nil, errdefs.ErrUnavailable
	}
	handler, err := peer.handlers.Find(req.Name)
	if err != nil {
		return nil, err
	}

	self := d.Self()
	ctx, hangUp := context.WithCancel(rpc.From(ctx, self.ID, &self, netip.Addr{}))
	context.AfterFunc(d.ctx, hangUp)
	context.AfterFunc(peer.ctx, hangUp)
	stream, err := handler.Serve(ctx, req.Body)
	if err != nil {
		hangUp()
		return nil, err
	}
	context.AfterFunc(ctx, func() { stream.Close() })
	return response{Reader: stream, hangUp: hangUp}, nil
}

type response struct {
	io.Reader
	hangUp func()
}

func (r response) Close() error {
	r.hangUp()
	return nil
}

// daemonStore takes no writes from a daemon that was killed.
type daemonStore struct {
	*memstore.Store
	daemon *daemon
}

func (s daemonStore) Txn(ctx context.Context, txn store.Txn) (store.Revision, error) {
	if !s.daemon.survives() {
		return 0, errdefs.ErrUnavailable
	}
	return s.Store.Txn(ctx, txn)
}

func (*simCluster) Explain(_ string, err error) error { return err }
func (*simCluster) Clustered() bool                   { return true }
func (*simCluster) Synced(context.Context) error      { return nil }

func (*simCluster) WithLeader(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}

func (*simCluster) ServiceNetworks(_ context.Context, look func([]object.Network) error) error {
	return look(nil)
}
