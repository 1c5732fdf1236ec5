package firewall

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// RelayEntrance is the address at which the daemon's relay connects to the mesh's ports. Only there does an IPv6Only port answer
// over IPv4.
var RelayEntrance = netip.MustParseAddr("127.0.0.6")

// ipv6OnlyRules keeps IPv4 clients from the mesh's IPv6Only ports. The rules go before those that translate clients' connections.
func (l *layout) ipv6OnlyRules(t *nftables.Table, ports []MeshPort, v4 nat) [][]expr.Any {
	var elements []nftables.SetElement
	for _, p := range ports {
		if p.IPv6Only {
			elements = append(elements, nftables.SetElement{Key: p.key()})
		}
	}
	if len(elements) == 0 {
		return nil
	}

	set := l.set(&nftables.Set{Table: t, Name: "mesh_ipv6_only", Concatenation: true,
		KeyType: nftables.MustConcatSetType(nftables.TypeInetProto, nftables.TypeInetService)}, elements)
	isIPv6Only := rule(v4.Match(), keyAny(), []expr.Any{in(set)})
	notToEntrance := []expr.Any{v4.Load(v4.Dst, reg1), differs(RelayEntrance.AsSlice()...)}
	// A machine on the same link can send to a loopback address too.
	notFromLoopback := []expr.Any{&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseNetworkHeader, Offset: v4.Src, Len: 1}, differs(127)}
	return [][]expr.Any{
		rule(isIPv6Only, notToEntrance, verdict(expr.VerdictReturn)),
		rule(isIPv6Only, notFromLoopback, verdict(expr.VerdictReturn)),
	}
}
