package networks

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver/ipam"
)

const (
	FirstVNI   = firstVNI
	LastVNI    = lastVNI
	OptionIPv4 = optionIPv4
	OptionIPv6 = optionIPv6
)

func (ns *Networks) Config() *Config                        { return &ns.cfg }
func (ns *Networks) ClusterULA() ipam.Block                 { return ns.clusterULA() }
func (ns *Networks) UpdateBridge(ctx context.Context) error { return ns.updateBridge(ctx) }
func (ns *Networks) CheckHostLAN(n *catalog.Network) error  { return ns.checkHostLAN(n) }

func (ns *Networks) RemoveGlobal(ctx context.Context, n *catalog.Network) error {
	return ns.removeGlobal(ctx, n)
}
