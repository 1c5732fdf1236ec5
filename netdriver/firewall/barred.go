package firewall

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// Tunnel is the VXLAN packets that one host sends into one network.
type Tunnel struct {
	From netip.Addr
	VNI  uint32
}

// SetBarred drops the packets of some tunnels, although they come from members. It has an effect only together with SetMembers.
func (f *Firewall) SetBarred(ctx context.Context, tunnels []Tunnel) error {
	return f.change(ctx, "bar tunnels", func(sp *spec) error {
		sp.barred = slices.Clone(tunnels)
		return nil
	})
}

// The VNI is 3 bytes of the VXLAN header, which follows UDP's 8 (RFC 7348 section 5).
const (
	vniOffset = 8 + 4
	vniLen    = 3
)

// barredRules returns the rules that drop a family's barred tunnels, one for each network: nft has no type for a VNI in a set's key.
func (l *layout) barredRules(t *nftables.Table, f fam, port uint16, tunnels []Tunnel) (rules [][]expr.Any) {
	from := map[uint32][]netip.Addr{}
	for _, tunnel := range tunnels {
		if f.Contains(tunnel.From) {
			from[tunnel.VNI] = append(from[tunnel.VNI], tunnel.From)
		}
	}

	for _, vni := range slices.Sorted(maps.Keys(from)) {
		s := l.set(&nftables.Set{Table: t, Name: fmt.Sprintf("barred%s_%d", f.Suffix, vni), KeyType: f.AddrType}, addressElements(f, from[vni]))
		rules = append(rules, rule(f.Match(), udpTo(port), hasVNI(vni), []expr.Any{f.Load(f.Src, reg1), in(s)}, dropFor(dropIsolation)))
	}
	return rules
}

func hasVNI(vni uint32) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseTransportHeader, Offset: vniOffset, Len: vniLen},
		equals(binary.BigEndian.AppendUint32(nil, vni)[4-vniLen:]...),
	}
}
