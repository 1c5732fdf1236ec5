package firewall

import (
	"context"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
)

// SetOutsideBlocked says whether to refuse all connections from the bridges to other machines, including the ones that are open
// already. Containers still reach each other and this host, and still answer the clients of their published ports.
func (f *Firewall) SetOutsideBlocked(ctx context.Context, blocked bool) error {
	return f.change(ctx, "change the containers' access to the outside", func(sp *spec) error {
		sp.outsideBlocked = blocked
		return nil
	})
}

// planOutsideBlock adds the rules of SetOutsideBlocked. They must precede the rule that accepts established connections.
func (l *layout) planOutsideBlock(t *nftables.Table, bridges *nftables.Set) {
	l.regular(t, "to_outside",
		rule(isReply(), verdict(expr.VerdictReturn)),
		// A late retransmission is invalid. A reset would end the client's connection that it belongs to.
		rule(ctState(expr.CtStateBitINVALID), dropFor(dropInvalid)),
		[]expr.Any{nft.Count(string(dropIsolation))},
		rule([]expr.Any{meta(expr.MetaKeyL4PROTO, reg1), equals(unix.IPPROTO_TCP)}, reject(unix.NFT_REJECT_TCP_RST, 0)),
		rule(reject(unix.NFT_REJECT_ICMPX_UNREACH, unix.NFT_REJECT_ICMPX_PORT_UNREACH)))

	l.forward(t, rule(iifIn(bridges), []expr.Any{meta(expr.MetaKeyOIFNAME, reg1), notIn(bridges)}, jump("to_outside")))
}
