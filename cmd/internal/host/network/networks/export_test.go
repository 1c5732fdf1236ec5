package networks

import (
	"context"
	"net/netip"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver/ipam"
)

const (
	FirstVNI   = firstVNI
	LastVNI    = lastVNI
	OptionIPv4 = optionIPv4
	OptionIPv6 = optionIPv6
)

func (rt *Routes) SetRoutes(f func() ([]netip.Prefix, error))               { rt.ownRoutes = f }
func (rt *Routes) SetAddresses(f func() (map[string][]netip.Prefix, error)) { rt.ownAddresses = f }

func (rt *Routes) CheckHostLAN(n *catalog.Network) error { return rt.checkHostLAN(n) }
func (sn *Subnets) ClusterULA() ipam.Block               { return sn.clusterULA() }
func (l *Local) SetBridge(req network.CreateRequest)     { l.bridgeRequest = req }
func (l *Local) UpdateBridge(ctx context.Context) error  { return l.updateBridge(ctx) }

func (g *Global) Remove(ctx context.Context, n *catalog.Network) error { return g.remove(ctx, n) }

func (l *Local) BeginRemoval(ctx context.Context, n *catalog.Network) error {
	return l.beginRemoval(ctx, n)
}
