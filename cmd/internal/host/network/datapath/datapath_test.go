package datapath_test

import (
	"context"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

// stuckOverlay has a network that cannot be set up.
type stuckOverlay struct {
	hosttest.Overlay
	peers int // how often some were stated
}

func (*stuckOverlay) SetDataPath(context.Context, netdriver.DataPath) error {
	return errdefs.ErrUnavailable
}

func (o *stuckOverlay) SetPeers(context.Context, netdriver.NetworkID, []netdriver.Peer) error {
	o.peers++
	return nil
}

// One network that cannot be set up keeps no other from hearing that a member has come.
func TestOneNetworkStuck(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	o := &stuckOverlay{}
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Overlay = o })
	other := &catalog.Network{ID: "other", Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal}
	ep := &state.Endpoint{ID: "e1"}
	if err := h.Networks.Attachments.Join(t.Context(), other, ep, netdriver.Sandbox{}, nil); err != nil {
		t.Fatal(err)
	}
	o.peers = 0

	if err := h.DataPath.Apply(t.Context()); !errdefs.IsUnavailable(err) {
		t.Error(err)
	}
	if o.peers != 1 {
		t.Errorf("peers were stated %d times", o.peers)
	}
}

// countingOverlay counts how often it is given a data path, and fails the first time.
type countingOverlay struct {
	hosttest.Overlay
	paths int
}

func (o *countingOverlay) SetDataPath(context.Context, netdriver.DataPath) error {
	if o.paths++; o.paths == 1 {
		return errdefs.ErrUnavailable
	}
	return nil
}

// Members come and go without every container being attached again. A path that was not taken is given again.
func TestUnchangedPath(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	o := &countingOverlay{}
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Overlay = o })

	for range 4 {
		h.MembersChanged()
	}
	if o.paths != 2 {
		t.Errorf("the path was given %d times, want 2", o.paths)
	}
}
