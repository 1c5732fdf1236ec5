package networks

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
)

// updateBridge applies the daemon's settings to the default bridge network, unless containers use that network. It also
// replaces an automatically chosen subnet that another link of the host has taken. That happens when Docker starts
// first, because Docker prefers the same subnet.
func (l *Local) updateBridge(ctx context.Context) error {
	want, err := l.wantedBridge()
	if err != nil {
		return err
	}

	var others []*catalog.Network
	for _, n := range l.catalog.Local() {
		switch {
		case n.Name != network.NetworkBridge:
			others = append(others, n)
		case bytes.Equal(n.Asked, want.Asked) &&
			(len(want.Subnets) > 0 || !errdefs.IsPermissionDenied(l.routes.checkHostLAN(n))):
			// The settings are unchanged, and the subnet is either configured or still free.
			return nil
		default:
			want.ID, want.Created = n.ID, n.Created
		}
	}

	if users := l.containers.EndpointsOn(want.ID); len(users) > 0 {
		names := make([]string, len(users))
		for i, u := range users {
			names[i] = u.Name
		}
		slices.Sort(names)
		l.log.Warn("the default bridge keeps its settings while containers are on it: "+
			"stop them and start the daemon again",
			"containers", strings.Join(names, ","))
		return nil
	}

	if err := l.drivers.pruneBridges(ctx, others); err != nil { // or the old link's subnet would count as taken
		return err
	}
	if err := l.subnets.choose(want, others, l.subnets.bridgeBlocks(), l.subnets.localULA()); err != nil {
		return err
	}
	if err := l.routes.checkHostLAN(want); err != nil {
		return err
	}
	if err := l.drivers.builtin[want.Driver].Check(want.ForDriver()); err != nil {
		return err
	}
	return l.catalog.Keep(want)
}

// pruneBridges removes the bridge links that minictl created, except for the given networks.
func (ds *Drivers) pruneBridges(ctx context.Context, except []*catalog.Network) error {
	p, ok := ds.builtin[netdriver.TypeBridge].(pruner)
	if !ok {
		return nil
	}

	var keep []netdriver.NetworkID
	for _, n := range except {
		keep = append(keep, netdriver.NetworkID(n.ID))
	}
	return p.Prune(ctx, keep)
}

// wantedBridge returns the default bridge as configured, without the subnets that are still to be chosen.
func (l *Local) wantedBridge() (*catalog.Network, error) {
	req := l.bridgeRequest
	n := &catalog.Network{
		ID: state.NewID(), Name: network.NetworkBridge, Created: time.Now().UTC(), Scope: catalog.ScopeLocal, Driver: netdriver.TypeBridge,
		Options: map[string]string{
			bridge.OptionICC:        "true",
			bridge.OptionMasquerade: "true",
			bridge.OptionName:       api.BridgeLink,
			bridge.OptionDefault:    "true",
		},
	}
	maps.Copy(n.Options, req.Options)
	if req.IPAM != nil || req.EnableIPv6 != nil || len(req.Options) > 0 { // Asked stays empty for default settings
		var err error
		if n.Asked, err = json.Marshal(req); err != nil {
			return nil, err
		}
	}
	return n, n.SetIPAM(req)
}

// DefaultGateway returns the host's address on the default bridge.
func (rd *Reader) DefaultGateway() (netip.Addr, error) {
	for _, n := range rd.catalog.Local() {
		if n.Name == "bridge" {
			return n.Subnets[0].Gateway, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("find the default bridge's gateway: no bridge network")
}
