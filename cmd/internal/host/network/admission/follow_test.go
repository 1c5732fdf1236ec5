package admission_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/ipam"
)

var (
	taskAddress = netip.MustParseAddr("10.0.0.20")
	vip         = netip.MustParseAddr("10.0.0.21")
)

// pair is a manager that has a client on an overlay, and a worker that announces a replica there.
type pair struct {
	t               *testing.T
	manager, worker *hosttest.Host
	network         string
	task            object.Task
	log             lockedBuffer
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.b.String(), text)
}

func newPair(t *testing.T) *pair {
	hosts, id := hosttest.NewCluster(t, 2)
	p := &pair{t: t, manager: hosts[0], worker: hosts[1], network: id}
	p.worker.Cluster.Node.Role = cluster.Worker
	p.manager.Reconfigure(t, func(cfg *host.Config) { cfg.Log = slog.New(slog.NewTextHandler(&p.log, nil)) })

	p.manager.AddContainer(t, "client").Edit(func(s *state.Status) {
		s.SandboxPath, s.Endpoints = "client", []state.Endpoint{{NetworkID: id, Key: "ov", Global: true}}
	})

	p.task = object.Task{ID: "t", Service: "s", Name: "web", Slot: 1, Node: "host2", Desired: swarm.TaskStateRunning}
	p.task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: id}}
	p.task.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{{NetworkID: id, Addr: netip.PrefixFrom(vip, 26)}}

	p.manager.Cluster.Remote = []cluster.Owned{{Owner: "host2", Worker: true, Alive: true, Record: cluster.Record{
		ID: "e", Network: id, Container: "c", Name: "web.1.t", Address: taskAddress, PrefixLen: 26, MAC: ipam.MAC(taskAddress).String(),
		Service: &cluster.Service{ID: "s", Names: []string{"web"}, VIP: vip},
	}}}

	done := make(chan struct{})
	go func() {
		defer close(done)
		p.manager.Admission.Run(t.Context(), p.manager.DataPath.RecordsChanged)
	}()
	t.Cleanup(func() { <-done })
	synctest.Wait()
	return p
}

func (p *pair) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *pair) write(ops ...store.Op) {
	p.t.Helper()
	_, err := p.worker.LocalStore.Txn(p.t.Context(), store.Txn{Then: ops})
	p.must(err)
}

func (p *pair) putTask() {
	p.t.Helper()
	op, err := object.Put(object.KeyTask+p.task.ID, p.task)
	p.must(err)
	p.write(op)
}

func (p *pair) find() *catalog.Network {
	p.t.Helper()
	n, err := p.worker.Catalog.Find(p.t.Context(), "ov")
	p.must(err)
	return n
}

func (p *pair) lease(n *catalog.Network) {
	p.t.Helper()
	_, err := p.worker.Leases.Take(p.t.Context(), n, ipam.Pools(n.Subnets)[0], taskAddress, leases.User{Container: "c", Endpoint: "e"})
	p.must(err)
}

// push returns how long the worker waits for the acknowledgement of its records.
func (p *pair) push(from cluster.NodeID) time.Duration {
	began := time.Now()
	if err := p.manager.RecordsChanged(p.t.Context(), from, []string{p.network}); err != nil {
		p.t.Error(err)
	}
	return time.Since(began)
}

func (p *pair) routed() bool {
	return slices.Contains(p.manager.Balancer.Rules("client")[vip], taskAddress)
}

func (p *pair) expect(when string, routed bool) {
	p.t.Helper()
	if synctest.Wait(); p.routed() != routed {
		p.t.Fatalf("%s: the replica gets connections: %v", when, !routed)
	}
}

// A record that is ahead of this host's store is in effect when it is acknowledged, and waits no longer than for the store.
func TestAcknowledgementWaitsForTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		time.AfterFunc(20*time.Millisecond, p.putTask)
		time.AfterFunc(50*time.Millisecond, func() { p.lease(p.find()) })

		if took := p.push("host2"); took != 50*time.Millisecond || !p.routed() {
			t.Errorf("acknowledged after %v; in effect: %v", took, p.routed())
		}
	})
}

func TestRejectedRecordDelaysOnceAndIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		if got := fmt.Sprint(p.push("host3"), p.push("host2"), p.push("host2")); got != "0s 300ms 0s" {
			t.Errorf("another host, the worker, and the worker again waited for %s", got)
		}
		p.expect("without a lease", false)

		early := p.log.count("is not leased")
		for range 3 {
			<-time.After(time.Minute)
			p.putTask()
		}
		if synctest.Wait(); early != 0 || p.log.count("is not leased") != 1 {
			t.Errorf("logged %d times at once, and %d times in all", early, p.log.count("is not leased"))
		}
	})
}

func TestVerdictsFollowTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		p.push("host2")

		p.lease(p.find())
		p.expect("without a task", false)

		p.putTask()
		p.expect("with a task", true)

		p.task.Desired = swarm.TaskStateShutdown
		p.putTask()
		p.expect("told to stop", false)

		p.manager.Cluster.Remote[0].Worker = false
		p.push("")
		p.expect("promoted", true)
	})
}

func TestRejoinKeepsTrafficUntilCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		p.lease(p.find())
		p.putTask()
		p.expect("before", true)

		p.manager.Cluster.InEpoch = "2"
		p.manager.LocalStore.Cut(t)
		p.manager.LocalStore.Stale = []store.Pair{}
		p.write(store.Op{Key: keyspace.TaskPrefix + p.task.ID, Delete: true})
		p.push("host2")
		p.expect("with an empty replica", true)

		p.manager.LocalStore.Mend()
		<-time.After(time.Minute)
		p.expect("caught up with a partition that lacks the task", false)
	})
}

func TestClosingANetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, ctx := newPair(t), t.Context()
		closed, open := api.NetworkUpdateRequest{Workers: new(false)}, api.NetworkUpdateRequest{Workers: new(true)}
		shown := func() int {
			n, err := p.manager.Networks.Reader.NetworkInspect(ctx, "ov", "", false)
			p.must(err)
			return len(n.Containers)
		}
		connect := func(name string) error {
			return p.worker.Endpoints.NetworkConnect(ctx, "ov", network.ConnectRequest{Container: p.worker.AddContainer(t, name).ID})
		}

		if _, err := p.worker.Networks.NetworkUpdate(ctx, "ov", closed); !errdefs.IsPermissionDenied(err) {
			t.Errorf("on a worker: %v", err)
		}

		before := p.find()
		res, err := p.manager.Networks.NetworkUpdate(ctx, "ov", closed)
		p.must(err)
		p.lease(before) // a start that began before the change

		if !slices.Equal(res.CutOff, []string{"web.1.t on host2"}) || shown() != 0 {
			t.Errorf("cut off %q; %d containers remain", res.CutOff, shown())
		}
		if err := connect("web.1.u"); !errdefs.IsPermissionDenied(err) {
			t.Errorf("a container with a name like a task's: %v", err)
		}

		p.putTask()
		p.expect("a task", true)
		p.must(connect("web.1.t"))

		_, err = p.manager.Networks.NetworkUpdate(ctx, "ov", open)
		p.must(err)
		p.must(connect("own"))
	})
}

func TestLabelIsChecked(t *testing.T) {
	hosts, _ := hosttest.NewCluster(t, 1)
	for driver, value := range map[string]string{"overlay": "no", "bridge": "false"} {
		req := network.CreateRequest{Name: "n", Driver: driver, Labels: map[string]string{catalog.LabelWorkers: value}}
		if _, err := hosts[0].Networks.NetworkCreate(t.Context(), req); err == nil || !strings.Contains(err.Error(), catalog.LabelWorkers) {
			t.Errorf("%s with %s: %v", driver, value, err)
		}
	}
}
