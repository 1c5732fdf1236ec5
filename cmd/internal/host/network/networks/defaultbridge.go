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

// updateBridge applies the daemon's settings to the network called bridge, but only while no container uses it.
// An automatically chosen subnet also changes if another link of the host has taken it: Docker starts first, and prefers the
// same one.
func (ns *Networks) updateBridge(ctx context.Context) error {
	want, err := ns.wantedBridge()
	if err != nil {
		return err
	}

	var others []*catalog.Network
	for _, n := range ns.cfg.Catalog.Local() {
		switch {
		case n.Name != network.NetworkBridge:
			others = append(others, n)
		case bytes.Equal(n.Asked, want.Asked) && (len(want.Subnets) > 0 || !errdefs.IsPermissionDenied(ns.checkHostLAN(n))):
			return nil
		default:
			want.ID, want.Created = n.ID, n.Created
		}
	}

	if users := ns.cfg.Containers.EndpointsOn(want.ID); len(users) > 0 {
		names := make([]string, len(users))
		for i, u := range users {
			names[i] = u.Name
		}
		slices.Sort(names)
		ns.cfg.Log.Warn("the default bridge keeps its settings while containers are on it: stop them and start the daemon again",
			"containers", strings.Join(names, ","))
		return nil
	}

	if err := ns.pruneBridges(ctx, others); err != nil { // or the old link's subnet would count as taken
		return err
	}
	if err := ns.chooseSubnets(want, others, ns.bridgeBlocks(), ns.localULA()); err != nil {
		return err
	}
	if err := ns.checkHostLAN(want); err != nil {
		return err
	}
	if err := ns.drivers[want.Driver].Check(want.ForDriver()); err != nil {
		return err
	}
	return ns.cfg.Catalog.Keep(want)
}

// pruneBridges removes our bridges, except those of the given networks.
func (ns *Networks) pruneBridges(ctx context.Context, except []*catalog.Network) error {
	p, ok := ns.drivers[netdriver.TypeBridge].(pruner)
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
func (ns *Networks) wantedBridge() (*catalog.Network, error) {
	req := ns.cfg.Defaults.Bridge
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
	if req.IPAM != nil || req.EnableIPv6 != nil || len(req.Options) > 0 { // otherwise empty, like records of older versions
		var err error
		if n.Asked, err = json.Marshal(req); err != nil {
			return nil, err
		}
	}
	return n, n.SetIPAM(req)
}

// DefaultGateway returns the host's address on the default bridge.
func (ns *Networks) DefaultGateway() (netip.Addr, error) {
	for _, n := range ns.cfg.Catalog.Local() {
		if n.Name == "bridge" {
			return n.Subnets[0].Gateway, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("find the default bridge's gateway: no bridge network")
}
