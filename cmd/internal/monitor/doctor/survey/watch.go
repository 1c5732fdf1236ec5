package survey

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/netdriver/probe"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	watchTime = surveyTime // maximum duration of a watch

	// Maximum numbers of concurrent watches, for all managers together and for each worker.
	maxWatches       = 64
	maxWorkerWatches = 8
)

// watchRequest asks a host to report which probes arrive.
type watchRequest struct {
	Token probe.Token `json:"token"`
	// Caller is the asking host's own report. It is sent along because connections in the other direction may be
	// blocked.
	Caller doctor.Host `json:"caller"`
}

// watchEvent is one message from the watching host. The first one has Host set and means that the watch has begun.
type watchEvent struct {
	Host       *doctor.Host   `json:"host,omitempty"`
	WatchError string         `json:"blind,omitempty"`    // with Host: why it cannot watch the VXLAN port
	Time       time.Time      `json:"time,omitzero"`      // with Host
	Offloads   bool           `json:"offloads,omitempty"` // with Host: this version recognises offload probes
	Gossip     bool           `json:"gossip,omitempty"`
	Tunnel     *probe.Arrival `json:"tunnel,omitempty"`
	Door       bool           `json:"door,omitempty"` // with Host: it watches WireGuard's port
	Knock      *probe.Arrival `json:"knock,omitempty"`
	RPFiltered bool           `json:"astray,omitempty"` // rp_filter has dropped packets during the watch
}

func (s *Survey) serveWatch(ctx context.Context, req watchRequest) (io.ReadCloser, error) {
	var account cluster.NodeID
	worker, forWorker := s.worker(rpc.Peer(ctx))
	if forWorker {
		account, req.Caller = rpc.Peer(ctx), req.Caller.FromWorker(identity(worker.Node))
	}

	if s.member(req.Caller.Name).ID != "" {
		s.remember(req.Caller)
	}
	if err := s.enter(account); err != nil {
		return nil, err
	}

	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		defer s.leave(account)
		ctx, cancel := context.WithTimeout(ctx, watchTime)
		defer cancel()
		s.watch(ctx, req.Token, forWorker, json.NewEncoder(w))
		return nil
	}), nil
}

func (s *Survey) watch(ctx context.Context, token probe.Token, forWorker bool, out *json.Encoder) {
	var mu sync.Mutex
	report := func(n watchEvent) { // a caller that has gone closes the stream, which ends ctx
		mu.Lock()
		defer mu.Unlock()
		_ = out.Encode(n)
	}

	heard := wait.NewWakeup()
	defer s.peers.HearProbes([16]byte(token), func() {
		heard.Send()
	})()

	host := s.host(ctx)
	if forWorker {
		host = host.ForWorker()
	}

	hello := watchEvent{Host: &host, Time: s.now(), Offloads: true}
	var w *probe.Watch
	if host.DataPath.IsValid() && !host.Witness {
		var err error
		if w, err = s.vtep().listen(token); err != nil {
			hello.WatchError, host.NoTunnel = err.Error(), tunnelFailure(err)
		}
	}
	if w != nil {
		defer w.Close()
	}

	door := s.watchDoor(host, token)
	if hello.Door = door != nil; hello.Door {
		defer door.Close()
	}

	before := rpFilterDrops()
	sighted := func(a probe.Arrival, n watchEvent) {
		report(n)
		if !a.Accepted && rpFilterDrops() > before {
			report(watchEvent{RPFiltered: true})
		}
	}
	report(hello)

	var wg sync.WaitGroup
	if w != nil {
		wg.Go(func() { w.Run(ctx, func(a probe.Arrival) { sighted(a, watchEvent{Tunnel: &a}) }) })
	}
	if door != nil {
		wg.Go(func() { door.Run(ctx, func(a probe.Arrival) { sighted(a, watchEvent{Knock: &a}) }) })
	}

	for done := false; !done; {
		select {
		case <-heard:
			report(watchEvent{Gossip: true})
		case <-ctx.Done():
			done = true
		}
	}
	wg.Wait()
}

// watchDoor watches this host's WireGuard port. It returns nil if there is none that others could send to.
func (s *Survey) watchDoor(self doctor.Host, token probe.Token) *probe.Door {
	if !self.WireGuard.IsValid() || self.DialOut {
		return nil
	}

	door, err := probe.ListenAtDoor(s.cluster.Self().LocalTunnelAddr(), token)
	if err != nil {
		s.log.Debug("watch WireGuard's port", "err", err)
	}
	return door
}

// enter counts a watch for a worker, or for the managers if worker is empty. No worker can use up the others' share.
func (s *Survey) enter(worker cluster.NodeID) error {
	limit := maxWatches
	if worker != "" {
		limit = maxWorkerWatches
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watches[worker] == limit {
		return fmt.Errorf("watch for probes: %d watches are running already: %w", limit, errdefs.ErrResourceExhausted)
	}
	s.watches[worker]++
	return nil
}

func (s *Survey) leave(worker cluster.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watches[worker]--
	if s.watches[worker] == 0 {
		delete(s.watches, worker)
	}
}

// rpFilterDrops returns the number of packets that the kernel's reverse path filter has dropped.
func rpFilterDrops() int {
	// Any other thread, even the main one, may be in a container's namespace.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	thread, err := procfs.NewProc(unix.Gettid())
	if err != nil {
		return 0
	}
	counters, err := thread.Netstat()
	if err != nil || counters.IPReversePathFilter == nil {
		return 0
	}
	return int(*counters.IPReversePathFilter)
}
