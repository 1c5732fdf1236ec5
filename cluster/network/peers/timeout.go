package peers

import (
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

const (
	// nearby is the round trip below which a member counts as on the LAN, where the timeouts were chosen.
	nearby = 10 * time.Millisecond
	// callTrips are three to connect, one to call, one to repeat a lost packet, and one to spare.
	callTrips = 6
)

// ScaleTimeoutFor lengthens the timeout of a call by what the distance to a member needs. Gossip measures no round trip above
// 250 ms, which bounds what a member gains by answering slowly.
func (ps *Peers) ScaleTimeoutFor(id node.ID, onLAN time.Duration) time.Duration {
	s := ps.Session()
	if s == nil {
		return onLAN
	}

	roundTrip := s.Gossip.Echo(string(id)).RoundTrip
	if roundTrip < nearby || !s.Alive(string(id)) {
		return onLAN
	}
	return onLAN + callTrips*roundTrip.Round(nearby)
}

// ScaleTimeout is ScaleTimeoutFor the most distant live member.
func (ps *Peers) ScaleTimeout(onLAN time.Duration) time.Duration {
	longest := onLAN
	for _, n := range ps.Live() {
		longest = max(longest, ps.ScaleTimeoutFor(n.ID, onLAN))
	}
	return longest
}
