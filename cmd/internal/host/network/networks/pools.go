package networks

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver/ipam"
)

// keyPools is the store's key for the cluster's address pools. The key exists only if cluster init configured pools.
const keyPools = keyspace.Pools

// Pools are the address ranges from which overlay subnets are allocated.
type Pools struct {
	Bases []netip.Prefix `json:"bases"`
	Bits  int            `json:"bits"` // prefix length of each subnet; see ipam.Blocks
}

// ChosenPools reads the cluster's pools. ok is false if none were configured.
func ChosenPools(ctx context.Context, s store.Store, fresh bool) (p Pools, ok bool, err error) {
	pair, ok, err := store.Get(ctx, s, keyPools, fresh)
	if err != nil || !ok {
		return p, false, err
	}
	if err := json.Unmarshal(pair.Value, &p); err != nil {
		return p, false, fmt.Errorf("read %s: %w", keyPools, err)
	}
	return p, true, nil
}

// overlayBlocks returns the ranges for overlays' subnets, by family.
func (sn *Subnets) overlayBlocks(ctx context.Context) (v4, v6 []ipam.Block, err error) {
	p, _, err := ChosenPools(ctx, sn.store, true)
	if err != nil {
		return nil, nil, err
	}

	chosen, err := ipam.Blocks(p.Bases, p.Bits)
	if err != nil {
		return nil, nil, err
	}

	for _, b := range chosen {
		if b.Base.Addr().Is4() {
			v4 = append(v4, b)
		} else {
			v6 = append(v6, b)
		}
	}

	if len(v4) == 0 {
		v4 = ipam.DefaultOverlay()
	}
	if len(v6) == 0 {
		v6 = []ipam.Block{sn.clusterULA()}
	}
	return v4, v6, nil
}

// SetPools stores the pools of a cluster that is about to be created, and returns a function that removes them again.
func (sn *Subnets) SetPools(ctx context.Context, bases []netip.Prefix, bits int) (forget func(), err error) {
	if len(bases) == 0 {
		usual := ipam.DefaultOverlay()[0]
		if bits == 0 || bits == usual.Size {
			return func() {}, nil
		}
		bases = []netip.Prefix{usual.Base}
	}
	if bits == 0 {
		bits = ipam.DefaultSize(bases)
	}
	if _, err := ipam.Blocks(bases, bits); err != nil {
		return nil, err
	}

	value, err := json.Marshal(Pools{bases, bits})
	if err != nil {
		return nil, err
	}

	if _, err := sn.store.Txn(ctx, store.Txn{Then: []store.Op{{Key: keyPools, Value: value}}}); err != nil {
		return nil, sn.quorum.Explain("choose address pools", err)
	}

	return func() {
		ctx, cancel := undo.Detach(ctx)
		defer cancel()
		if _, err := sn.store.Txn(ctx, store.Txn{Then: []store.Op{{Key: keyPools, Delete: true}}}); err != nil {
			sn.log.Error("forget address pools", "err", err)
		}
	}, nil
}

// clusterULA returns the unique local IPv6 range for global networks. It differs from the ranges for local networks.
func (sn *Subnets) clusterULA() ipam.Block { return ipam.ULA("cluster " + sn.cluster.ID()) }

// localBlocks returns the ranges for local networks' IPv4 subnets: the configured ones, or docker's from 172.18.0.0/16 on.
func (sn *Subnets) localBlocks() []ipam.Block {
	if chosen := sn.chosenBlocks(false); len(chosen) > 0 {
		return chosen
	}
	return ipam.DefaultLocal()
}

// localULA returns the ranges for local networks' IPv6 subnets: the configured pools, or this host's unique local
// range.
func (sn *Subnets) localULA() []ipam.Block {
	if chosen := sn.chosenBlocks(true); len(chosen) > 0 {
		return chosen
	}
	return []ipam.Block{ipam.ULA(sn.hostID)}
}

// chosenBlocks returns the daemon's configured address pools of one address family.
func (sn *Subnets) chosenBlocks(v6 bool) []ipam.Block {
	var out []ipam.Block
	for _, b := range sn.localPools {
		if b.Base.Addr().Is6() == v6 {
			out = append(out, b)
		}
	}
	return out
}

// bridgeBlocks returns the ranges for the default bridge's subnet: the configured ones, or docker's from 172.17.0.0/16 on.
func (sn *Subnets) bridgeBlocks() []ipam.Block {
	if chosen := sn.chosenBlocks(false); len(chosen) > 0 {
		return chosen
	}
	return append([]ipam.Block{{Base: netip.MustParsePrefix("172.17.0.0/16"), Size: 16}}, ipam.DefaultLocal()...)
}
