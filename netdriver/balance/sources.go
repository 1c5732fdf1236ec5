package balance

import (
	"fmt"
	"maps"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/minictl/minictl/netdriver/nft"
)

// Sources maps another container's real address to the source address that programs in the sandbox see. The receiving
// sandbox does the SNAT, so an old and a new replica can appear under one address that neither uses on the wire.
type Sources map[netip.Addr]netip.Addr

// without returns the entries that other does not have.
func (s Sources) without(other Sources) Sources {
	rest := maps.Clone(s)
	maps.DeleteFunc(rest, func(own, shown netip.Addr) bool { return other[own] == shown })
	return rest
}

// sourceMap returns the map that holds a family's Sources.
// It only builds a description: each call takes a new set ID from k.sets, but names the same map in the kernel.
func (k *kernel) sourceMap(f nft.Family) *nftables.Set {
	k.sets++
	return &nftables.Set{Table: table(), ID: k.sets, Name: "sources" + f.Suffix, IsMap: true, KeyType: f.AddrType, DataType: f.AddrType}
}

func sourceChain() *nftables.Chain {
	return &nftables.Chain{
		Name: "input", Table: table(), Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityNATSource,
	}
}

// addSourceChain queues the empty maps, and the rules that apply them.
func (k *kernel) addSourceChain() error {
	chain := k.conn.AddChain(sourceChain())
	// Conntrack keeps a flow's translation after the map has changed. A TCP client reconnects, but a UDP flow may never
	// end, so the Balancer deletes such entries after a change. It skips that slow search while this counter is zero.
	k.conn.AddRule(&nftables.Rule{Table: chain.Table, Chain: chain, Exprs: append(matchTCP(expr.CmpOpNeq), nft.Count(notTCP))})
	for _, f := range families {
		sources := k.sourceMap(f)
		if err := k.conn.AddSet(sources, nil); err != nil {
			return fmt.Errorf("add set %s: %w", sources.Name, err)
		}

		snat := &expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.NFProto), RegAddrMin: reg1}
		k.conn.AddRule(&nftables.Rule{Table: chain.Table, Chain: chain, Exprs: append(f.Match(), f.Load(f.Src, reg1), nft.MapLookup(sources), snat)})
	}
	return nil
}

// changeSources queues the changes that turn have into want.
func (k *kernel) changeSources(have, want Sources) error {
	for own := range have.without(want) {
		if err := k.conn.SetDeleteElements(k.sourceMap(nft.FamilyOf(own)), []nftables.SetElement{{Key: own.AsSlice()}}); err != nil {
			return err
		}
	}
	for own, shown := range want.without(have) {
		if err := k.conn.SetAddElements(k.sourceMap(nft.FamilyOf(own)), []nftables.SetElement{{Key: own.AsSlice(), Val: shown.AsSlice()}}); err != nil {
			return err
		}
	}
	return nil
}
