package supervisor

import (
	"cmp"
	"context"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// CallState asks a host what its proxy serves.
var CallState = rpc.Call[struct{}, State]{Name: "stream/edge-state", Callers: rpc.Managers, Idempotent: true, MaxResponse: 8 << 20}

// State is what a host's proxy serves now. That of a worker may be a lie.
type State struct {
	// Wanted is set if the cluster has a route and this host is to answer.
	Wanted bool `json:",omitempty"`
	// Running is set while the proxy has its table and both ports. Else, if it is wanted, Error says why not and what to do.
	Running bool   `json:",omitempty"`
	Error   string `json:",omitempty"`
	// Starting is set if that passes by itself.
	Starting bool `json:",omitempty"`
	// Blocked says by port how the host's firewall keeps clients from a proxy that runs. Only CallState fills it.
	Blocked map[uint16]string `json:",omitempty"`

	// The rest is what the proxy has confirmed, and empty unless it runs.
	Container  string            `json:",omitempty"` // ID
	Routes     []wire.Route      `json:",omitempty"`
	Serials    map[string]string `json:",omitempty"` // of the certificates, by name, as big.Int's Text(16)
	Thumbprint string            `json:",omitempty"`
}

// Handler answers CallState.
func (k *Supervisor) Handler() rpc.Handler {
	return CallState.Handle(func(ctx context.Context, _ struct{}) (State, error) {
		s := k.State()
		if s.Running {
			s.Blocked = k.cfg.BlockedPorts(ctx)
		}
		return s, nil
	})
}

// State returns what this host's proxy serves now. The caller must not change it.
func (k *Supervisor) State() (s State) {
	p := k.activeProxy()

	k.mu.Lock()
	defer k.mu.Unlock()

	if k.clusterState == nil && p != nil {
		return State{Wanted: true, Starting: true, Error: "the daemon has restarted, and its copy of the cluster's state has not caught up yet"}
	}
	if k.clusterState == nil || !k.clusterState.proxyWanted {
		return s
	}

	if p != nil {
		s = p.confirmed
	}
	if s.Wanted = true; s.Running {
		s.Container = p.containerID
	} else {
		s.Error, s.Starting = cmp.Or(k.lastError, s.Error, "the proxy is starting"), k.lastError == "" || k.lastErrorIsTransient
	}
	return s
}

// Warnings says for docker info why this host does not answer, or runs an earlier proxy.
func (k *Supervisor) Warnings() []string {
	s := k.State()

	k.mu.Lock()
	defer k.mu.Unlock()

	switch {
	case !s.Wanted || k.lastError == "":
		return nil
	case s.Running:
		return []string{"WARNING: the proxy for routes answers, but could not be replaced or tidied up: " + k.lastError}
	}
	return []string{"WARNING: this host does not answer for the cluster's routes: " + k.lastError}
}

// Counts returns the requests that this host's proxy has answered, or nothing if none runs.
func (k *Supervisor) Counts(ctx context.Context) ([]wire.Counts, error) {
	p := k.activeProxy()
	if p == nil {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()

	return p.client.Counts(ctx)
}
