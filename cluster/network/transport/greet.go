package transport

import "context"

// rejoinCertifies is the first release whose hosts get a certificate when they rejoin.
const rejoinCertifies = 4

// crossesEpochs reports whether a member in another epoch may use the protocol. A renewal there would give it an authority that
// its own partition does not know, so only the releases that cannot rejoin without one get it.
func (p Protocol) crossesEpochs(release int) bool {
	return p == Rejoin || p == Link || p == Renew && release < rejoinCertifies
}

// greet shows this host's key and fence to a member with which it has no authority in common. If that is because they are in
// different epochs, both learn it from the refusal.
func (t *Transport) greet(ctx context.Context, id, addr string) {
	if c, err := t.DialAddr(ctx, id, addr, Renew); err == nil {
		c.Close()
	}
}
