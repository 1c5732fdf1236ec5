package firewall

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
)

// dnsTable is the table that redirects DNS in a container's namespace.
const dnsTable = "minictl_dns"

// resolverAddr is docker's well-known resolver address, which images rely on.
var resolverAddr = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// RedirectDNS redirects 127.0.0.11:53 in the network namespace at nsPath to the given ports, and makes replies come
// from port 53. The resolver listens on ephemeral ports, because the container may want port 53 itself. A later call
// replaces the ports.
//
// The rewrite is stateless. A NAT rule would turn on conntrack for all of the container's traffic, which slows every
// packet and can fill the table.
func RedirectDNS(ctx context.Context, nsPath string, udp, tcp uint16) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	c, err := nft.DialAt(nsPath)
	if err != nil {
		return fmt.Errorf("redirect DNS in %s: %w", nsPath, err)
	}
	defer c.CloseInBackground()

	queueRedirect(c.Conn, udp, tcp)
	if err := c.Flush(); err != nil {
		return fmt.Errorf("redirect DNS in %s: %w", nsPath, err)
	}
	return nil
}

// RepairDNS is RedirectDNS if the rules are gone, as after `nft flush ruleset` in the container. It reports whether they were.
func RepairDNS(ctx context.Context, nsPath string, udp, tcp uint16) (wasMissing bool, err error) {
	c, err := nft.DialAt(nsPath)
	if err != nil {
		return false, fmt.Errorf("look for the rules for DNS in %s: %w", nsPath, err)
	}
	defer c.CloseInBackground()

	t := &nftables.Table{Name: dnsTable, Family: nftables.TableFamilyIPv4}
	if rules, err := c.GetRules(t, &nftables.Chain{Name: "queries"}); err == nil && len(rules) > 0 {
		return false, nil
	}
	return true, RedirectDNS(ctx, nsPath, udp, tcp)
}

func queueRedirect(c *nftables.Conn, udp, tcp uint16) {
	t := &nftables.Table{Name: dnsTable, Family: nftables.TableFamilyIPv4}
	c.AddTable(t)
	c.DelTable(t) // added first, because deleting a missing table would fail the transaction
	c.AddTable(t)

	// Queries and replies are both local, so the output hook sees them all. The chains run on either side of conntrack
	// (priority -200), so that the container's own stateful rules see port 53 in both directions.
	queries := c.AddChain(&nftables.Chain{Name: "queries", Table: t, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityMangle})
	answers := c.AddChain(&nftables.Chain{Name: "answers", Table: t, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityRaw})

	v4 := families[0]
	for _, p := range []struct {
		proto byte
		port  uint16
		sum   uint32 // offset of the checksum (RFC 768, RFC 9293)
	}{{unix.IPPROTO_UDP, udp, 6}, {unix.IPPROTO_TCP, tcp, 16}} {
		if p.port != 0 {
			c.AddRule(&nftables.Rule{Table: t, Chain: queries, Exprs: setPort(v4.Dst, p.proto, destinationPort, dnsPort, p.port, p.sum)})
			c.AddRule(&nftables.Rule{Table: t, Chain: answers, Exprs: setPort(v4.Src, p.proto, sourcePort, p.port, dnsPort, p.sum)})
		}
	}
}

// dnsPort is the standard DNS port (RFC 1035 section 4.2).
const dnsPort = 53

// Offsets of the ports in the TCP and UDP headers.
const sourcePort, destinationPort = 0, 2

// setPort returns a rule that rewrites a port in packets to or from the resolver. addressAt is the offset of the
// resolver's address in the IP header. portAt and checksumAt are offsets in the transport header.
func setPort(addressAt uint32, proto byte, portAt uint32, from, to uint16, checksumAt uint32) []expr.Any {
	return []expr.Any{
		families[0].Load(addressAt, reg1), equals(resolverAddr.AsSlice()...),
		meta(expr.MetaKeyL4PROTO, reg1), equals(proto),
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseTransportHeader, Offset: portAt, Len: 2}, equals(bePort(from)...),
		&expr.Immediate{Register: reg1, Data: bePort(to)},
		&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: reg1, Base: expr.PayloadBaseTransportHeader, Offset: portAt, Len: 2,
			CsumType: expr.CsumTypeInet, CsumOffset: checksumAt},
	}
}
