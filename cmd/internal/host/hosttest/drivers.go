package hosttest

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/balance"
	"github.com/minictl/minictl/netdriver/mesh"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/overlay"
)

// Overlay is an overlay driver that accepts everything and does nothing.
type Overlay struct{}

func (Overlay) Type() string                                          { return netdriver.TypeOverlay }
func (Overlay) Check(netdriver.Network) error                         { return nil }
func (Overlay) Ensure(context.Context, netdriver.Network) error       { return nil }
func (Overlay) Remove(context.Context, netdriver.Network) error       { return nil }
func (Overlay) SetDataPath(context.Context, netdriver.DataPath) error { return nil }

func (Overlay) Join(context.Context, netdriver.Network, netdriver.Endpoint, netdriver.Sandbox) (netdriver.Attachment, error) {
	return netdriver.Attachment{}, nil
}

func (Overlay) Leave(context.Context, netdriver.Network, netdriver.Endpoint) error { return nil }

func (Overlay) SetPeers(context.Context, netdriver.NetworkID, []netdriver.Peer) error { return nil }

func (Overlay) SetIsolation(context.Context, netdriver.NetworkID, netdriver.Isolation) error {
	return nil
}

func (Overlay) GatewaySandbox(netdriver.NetworkID) (netdriver.Sandbox, error) {
	return netdriver.Sandbox{}, nil
}

func (Overlay) SetGateway(netdriver.NetworkID, netdriver.Sandbox, netdriver.Endpoint) error {
	return nil
}

func (Overlay) RemoveGateway(netdriver.NetworkID, netdriver.EndpointID) error { return nil }

func (Overlay) DeleteGateway(netdriver.NetworkID, netdriver.Endpoint) error { return nil }

func (Overlay) Received(netdriver.NetworkID, netdriver.Sandbox) (nl.Traffic, error) {
	return nl.Traffic{}, nil
}

func (Overlay) AskedVNI(n netdriver.Network) (uint32, error) { return new(overlay.Driver).AskedVNI(n) }

// Balancer records the rules of each sandbox.
type Balancer struct {
	host.Balancer
	Err error // what Set returns

	mu    sync.Mutex
	rules map[string]balance.Spec // by the sandbox's path
}

func (b *Balancer) Set(_ context.Context, path string, rules balance.Spec) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rules[path] = rules
	return b.Err
}

func (b *Balancer) Flush(string) error { return nil }

// Rules returns what was last set for a sandbox.
func (b *Balancer) Rules(path string) balance.Services {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.rules[path].Services
}

// Mesh records the desired state.
type Mesh struct{ Desired mesh.Spec }

func (m *Mesh) Sandbox() (netdriver.Sandbox, error)            { return netdriver.Sandbox{}, nil }
func (m *Mesh) Set(_ context.Context, desired mesh.Spec) error { m.Desired = desired; return nil }
func (m *Mesh) Clear(context.Context) error                    { m.Desired = mesh.Spec{}; return nil }
func (m *Mesh) Repair(context.Context) (int, error)            { return 0, nil }

// Port returns the desired state of a port, which must have one.
func (m *Mesh) Port(t *testing.T, number uint16) mesh.Port {
	t.Helper()
	i := slices.IndexFunc(m.Desired.Ports, func(p mesh.Port) bool { return p.Port == number })
	if i < 0 {
		t.Fatalf("port %d is not forwarded: %+v", number, m.Desired.Ports)
	}
	return m.Desired.Ports[i]
}

// Unencrypted is the encryption of a cluster that has none.
type Unencrypted struct{ host.Encryption }

func (Unencrypted) Keys() encryption.Keys                  { return encryption.Keys{} }
func (Unencrypted) Follow(context.Context) error           { return nil }
func (Unencrypted) Phase(context.Context) encryption.Phase { return encryption.Off }
