package supervisor

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// CallState is the RPC with which a manager asks a host for the State of its reverse proxy.
var CallState = rpc.Call[struct{}, State]{
	Name:        "stream/edge-state",
	Callers:     rpc.Managers,
	Idempotent:  true,
	MaxResponse: 8 << 20,
}

// State describes a host's reverse proxy. Workers are not trusted, so a State from a worker may be false.
type State struct {
	// Wanted is true if the cluster has at least one route and this host should run a proxy.
	Wanted bool `json:",omitempty"`
	// Running is true while the proxy has its routing table and listens on ports 80 and 443.
	Running bool `json:",omitempty"`
	// Error says why a wanted proxy is not running, and what the operator can do.
	Error string `json:",omitempty"`
	// Starting is true if Error will go away without the operator's help.
	Starting bool `json:",omitempty"`
	// Blocked explains, by port, how the host's firewall keeps clients from a running proxy. Only CallState sets it.
	Blocked map[uint16]string `json:",omitempty"`

	// The remaining fields describe the running proxy and the table that it has confirmed. They are empty unless
	// Running is true.
	Container  string            `json:",omitempty"` // the ID of the proxy's container
	Routes     []wire.Route      `json:",omitempty"`
	Serials    map[string]string `json:",omitempty"` // certificate serial numbers by domain name, as big.Int's Text(16)
	Thumbprint string            `json:",omitempty"` // of the ACME account key, with which the proxy answers challenges
	// SecretErrors says why the proxy lacks the passwords of a secret, by the secret's name.
	SecretErrors map[string]string `json:",omitempty"`
}

// Handler returns the handler of CallState.
func (s *Supervisor) Handler() rpc.Handler {
	return CallState.Handle(func(ctx context.Context, _ struct{}) (State, error) {
		state := s.State()
		if state.Running {
			state.Blocked = s.cfg.BlockedPorts(ctx)
		}
		return state, nil
	})
}

// State returns the current state of this host's proxy. The caller must not modify its maps and slices.
func (s *Supervisor) State() State {
	active := s.activeProxy()

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.clusterState == nil && active != nil {
		if !isClosed(s.cfg.Settled) {
			return State{Wanted: true, Starting: true, Error: "the proxy keeps its routes as they are until the upgrade has finished"}
		}
		return State{Wanted: true, Starting: true, Error: "the daemon has restarted, and its copy of the cluster's state has not caught up yet"}
	}
	if s.clusterState == nil || !s.clusterState.proxyWanted {
		return State{}
	}

	var state State
	if active != nil {
		state = active.confirmed
	}
	state.Wanted = true
	if state.Running {
		state.Container = active.containerID
		return state
	}

	state.Error = cmp.Or(s.lastError, state.Error, "the proxy is starting")
	state.Starting = s.lastError == "" || s.lastErrorIsTransient
	return state
}

// Warnings returns the lines for `docker info` that say why this host runs no proxy, or still runs an outdated one.
func (s *Supervisor) Warnings() []string {
	state := s.State()

	s.mu.Lock()
	defer s.mu.Unlock()

	if !state.Wanted || s.lastError == "" {
		return nil
	}
	if state.Running {
		return []string{"WARNING: the proxy for routes answers, but could not be replaced or tidied up: " + s.lastError}
	}
	return []string{"WARNING: this host does not answer for the cluster's routes: " + s.lastError}
}

// Counts returns the proxy's request counters for each route, or nil if no proxy is running.
func (s *Supervisor) Counts(ctx context.Context) ([]wire.Counts, error) {
	active := s.activeProxy()
	if active == nil {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()

	return active.client.Counts(ctx)
}

// trafficTimeout keeps a proxy that hangs from holding up its host's report.
const trafficTimeout = 300 * time.Millisecond

// CallTraffic is the RPC with which a manager asks a host for its Traffic.
var CallTraffic = rpc.Call[struct{}, traffic.Report]{Name: "stream/edge-traffic", Callers: rpc.Managers, Idempotent: true}

// TrafficHandler returns the handler of CallTraffic.
func (s *Supervisor) TrafficHandler() rpc.Handler {
	return CallTraffic.Handle(func(ctx context.Context, _ struct{}) (traffic.Report, error) { return s.Traffic(ctx), nil })
}

// Traffic returns what this host's proxy knows of the routes' health.
func (s *Supervisor) Traffic(ctx context.Context) traffic.Report {
	ctx, cancel := context.WithTimeout(ctx, trafficTimeout)
	defer cancel()

	all, _ := s.Counts(ctx) // without an answer, no requests are known
	report := traffic.Report{Samples: map[string][]traffic.Sample{}, FailedChecks: map[string]api.ProbeResult{}}
	var hungAddrs []netip.Addr
	for _, counts := range all {
		if len(counts.Recent) > 0 {
			report.Samples[counts.Route] = counts.Recent
		}
		if counts.FailedCheck != nil {
			report.FailedChecks[counts.Route] = *counts.FailedCheck
		}
		hungAddrs = append(hungAddrs, counts.Hung...)
	}
	report.Hung = s.containersAt(hungAddrs)
	return report
}

// containersAt returns the IDs of the containers that have these addresses on the edge network.
func (s *Supervisor) containersAt(addrs []netip.Addr) []string {
	s.mu.Lock()
	state := s.clusterState
	s.mu.Unlock()
	if state == nil || len(addrs) == 0 {
		return nil
	}

	var ids []string
	for _, endpoint := range s.cfg.EndpointRecords(state.networkID) {
		if slices.Contains(addrs, endpoint.Address) {
			ids = append(ids, endpoint.Container)
		}
	}
	return ids
}
