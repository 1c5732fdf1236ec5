package transport

import "context"

// crossesEpochs reports whether a member in another epoch may use the protocol. Renew does not, since a renewal there would give the
// member an authority that its own partition does not know.
func (p Protocol) crossesEpochs() bool { return p == Rejoin || p == Link }

// greet shows this host's key and fence to a member with which it has no authority or protocol in common. If they are in
// different epochs or of different releases, both learn it from the refusal.
func (t *Transport) greet(ctx context.Context, id, addr string) {
	if c, err := t.DialAddr(ctx, id, addr, Renew); err == nil {
		c.Close()
	}
}
