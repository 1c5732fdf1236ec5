// Package survey collects the observations that package doctor interprets: the state of this host and the results of
// probes to the other hosts.
//
// Members request them over their existing authenticated connections. A member can make another probe only members, one
// survey at a time. A host outside the cluster can request nothing.
//
// A worker can have only the paths to itself probed. What it answers is vetted on arrival, by the FromWorker
// methods of package doctor.
package survey

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/netdriver/hostlink"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/probe"
)

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
	ScaleTimeout(onLAN time.Duration) time.Duration
	Status() cluster.Status
	Echo(id cluster.NodeID) cluster.Echo
}

// Peers reaches the other members.
type Peers interface {
	rpc.Sender
	SendProbe(node cluster.NodeID, token transport.ProbeToken) error
	HearProbes(token transport.ProbeToken, heard func()) (stop func())
}

// Rules analyses this host's firewall.
type Rules interface {
	Refusals(ctx context.Context, others []netip.Addr, wanted []firewall.Wanted) ([]firewall.Refusal, error)
	Blocks(ctx context.Context) ([]firewall.Block, error)
	BridgedBlocks(ctx context.Context, addr netip.Addr) ([]firewall.Block, error)
	DroppedTransit() ([]firewall.Transit, error)
}

// Survey runs this host's probes and answers those of other members.
type Survey struct {
	log        *slog.Logger
	rules      Rules
	cluster    Cluster
	peers      Peers
	containers Containers
	services   Services
	tunnels    Tunnels
	edge       Edge                   // nil on a witness
	trial      TrialFunc              // nil on a witness
	status     atomic.Pointer[Status] // set after the members may have begun to call

	hostFirewall HostFirewall               // nil on a witness
	offNetworks  func() []hostlink.Conflict // nil on a witness
	names        func() naming.Table

	port, tunnelPort probe.Port // in the host's namespace, and in the tunnel's

	now     func() time.Time
	running sync.Mutex // held for the duration of a survey
	found   tracker

	mu      sync.Mutex
	watches map[cluster.NodeID]int // by the worker that asked; "" stands for all managers
	known   map[string]doctor.Host // each host's last report, which may explain why it is silent now
}

// New returns a Survey. tunnels, containers and services are nil on a witness.
func New(log *slog.Logger, rules Rules, c Cluster, peers Peers, tunnels Tunnels, containers Containers, services Services) *Survey {
	if tunnels == nil {
		tunnels = noTunnels{}
	}

	return &Survey{
		log: log, rules: rules, cluster: c, peers: peers, tunnels: tunnels, containers: containers, services: services,
		now: time.Now, watches: map[cluster.NodeID]int{}, known: map[string]doctor.Host{},
		names: func() naming.Table { return naming.Table{} },
	}
}

// SetOffNetworks says how to list the networks that this host stays off. It must be called before the first survey.
func (s *Survey) SetOffNetworks(list func() []hostlink.Conflict) { s.offNetworks = list }

// SetNames says how to get the table of the services' names. It must be called before the first survey.
func (s *Survey) SetNames(table func() naming.Table) { s.names = table }

// surveyTime bounds one host's survey.
const surveyTime = 15 * time.Second

// surveyPause is the minimum time between the starts of two surveys.
const surveyPause = 200 * time.Millisecond

// surveyLocal probes the paths from this host. The result includes the reports of the hosts at their other ends.
func (s *Survey) surveyLocal(ctx context.Context) (doctor.Facts, error) {
	s.running.Lock()
	defer s.running.Unlock()
	defer func(next <-chan time.Time) { <-next }(time.After(surveyPause))
	bounded, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()

	self := s.host(bounded)
	var sender *probe.Sender
	if self.DataPath.IsValid() && !self.Witness && len(s.others()) > 0 {
		sender = s.openSender(&self, s.vtep())
		defer sender.Close()
	}

	out := doctor.Facts{Hosts: []doctor.Host{self}} // Hosts[i+1] is the destination of Paths[i]
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range s.cluster.Members() {
		if m.ID == s.cluster.Self().ID || !m.Addr.IsValid() {
			continue
		}
		wg.Go(func() {
			path, there := s.probePath(bounded, self, m, sender)
			mu.Lock()
			defer mu.Unlock()
			out.Paths, out.Hosts = append(out.Paths, path), append(out.Hosts, there)
		})
	}

	var plugins map[string]string
	if s.containers != nil {
		plugins = s.containers.PluginFaults(bounded)
	}
	wg.Wait()
	out.Hosts[0].Plugins = plugins
	if ctx.Err() != nil {
		return out, ctx.Err()
	}

	s.note(out)
	return out, nil
}

// openSender opens this host's VXLAN port for offload probes. On failure it records the reason in self and returns nil.
func (s *Survey) openSender(self *doctor.Host, end vtep) *probe.Sender {
	sender, err := end.sender()
	if err != nil {
		s.log.Debug("open the probe device", "err", err)
		self.NoTunnel = tunnelFailure(err)
	}
	return sender
}

// surveyAll runs a survey on every host. A host that is unreachable from here is asked through a manager that reaches it.
// On a worker, the result has only the paths from and to this host.
func (s *Survey) surveyAll(ctx context.Context) (doctor.Facts, error) {
	self := s.cluster.Self().ID
	surveys := map[cluster.NodeID]doctor.Facts{}
	giveUp := map[string]context.CancelFunc{} // by name
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range s.cluster.Members() {
		if m.ID == self {
			continue
		}
		asking, cancel := context.WithCancel(ctx)
		defer cancel()
		giveUp[m.Name] = cancel
		wg.Go(func() {
			f, err := ask(asking, s, callSurvey, m.ID, surveyRequest{})
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				surveys[m.ID] = s.vet(m.ID, f)
			}
		})
	}

	own, err := s.surveyLocal(ctx)
	if err != nil {
		return own, err
	}

	for i, w := range own.Paths {
		if cancel := giveUp[w.To]; cancel != nil && w.Control != doctor.Answered && !own.Hosts[i+1].Responded {
			cancel() // do not wait for the call to time out
		}
	}
	wg.Wait()
	surveys[self] = own

	for _, m := range s.cluster.Members() {
		if _, ok := surveys[m.ID]; ok || s.cluster.Self().IsWorker() {
			continue
		}
		if by, ok := s.reaches(surveys, m.Name); ok {
			if f, err := ask(ctx, s, callSurvey, by, surveyRequest{Of: m.ID}); err == nil {
				surveys[m.ID] = f
			}
		}
	}
	return join(self, surveys), nil
}

// reaches returns a manager that could connect to the named host.
func (s *Survey) reaches(surveys map[cluster.NodeID]doctor.Facts, name string) (cluster.NodeID, bool) {
	for id, f := range surveys {
		if _, is := s.worker(id); is {
			continue
		}
		if slices.ContainsFunc(f.Paths, func(w doctor.Path) bool { return w.To == name && w.Control == doctor.Answered }) {
			return id, true
		}
	}
	return "", false
}

// join merges the surveys of several hosts. A host's own report takes precedence over a copy relayed by another. Clock
// offsets are those that self measured.
func join(self cluster.NodeID, surveys map[cluster.NodeID]doctor.Facts) doctor.Facts {
	var out doctor.Facts
	ahead := map[string]time.Duration{}
	for _, h := range surveys[self].Hosts {
		ahead[h.Name] = h.ClockOffset
	}

	at := map[string]int{}
	for _, f := range surveys {
		out.Paths = append(out.Paths, f.Paths...)
		for i, h := range f.Hosts {
			h.ClockOffset = ahead[h.Name]
			j, there := at[h.Name]
			switch {
			case !there:
				at[h.Name] = len(out.Hosts)
				out.Hosts = append(out.Hosts, h)
			case i == 0 || !out.Hosts[j].Responded && (h.Responded || len(h.Refusals) > 0):
				out.Hosts[j] = h
			}
		}
	}
	return out
}

// surveyRequest asks a host to run a survey, or to forward the request to the host Of.
type surveyRequest struct {
	Of cluster.NodeID `json:"of,omitempty"`
}

func (s *Survey) serveSurvey(ctx context.Context, req surveyRequest) (doctor.Facts, error) {
	if worker, is := s.worker(rpc.Peer(ctx)); is {
		return s.serveWayBack(ctx, worker, req)
	}
	if req.Of == "" || req.Of == s.cluster.Self().ID {
		return s.surveyLocal(ctx)
	}

	f, err := ask(ctx, s, callSurvey, req.Of, surveyRequest{})
	return s.vet(req.Of, f), err
}
