package survey

import (
	"context"

	"github.com/minictl/minictl/netdriver/probe"
)

// offloadCopies is how many probes of each kind a round of checkOffloads sends.
const offloadCopies = 4

// checkOffloads tests whether packets survive the offloads of this host's network card.
//
// Each offload probe is followed by a plain one as a control. An offload counts as broken only if none of its probes
// arrived while most controls did, so a lossy link or a stalled peer is not blamed on the card.
func (t *prober) checkOffloads(ctx context.Context) {
	clear(t.intact)
	done := func() bool { return t.intact[probe.ChecksumOffload] > 0 && t.intact[probe.SegmentationOffload] > 0 }

	// One probe of each kind settles it on a healthy path.
	for round, copies := 0, 1; round < rounds && !done(); round, copies = round+1, offloadCopies {
		for range copies {
			if err := t.sender.Send(t.s.tunnels.VTEP(t.to.Node), t.token); err != nil {
				t.s.log.Debug("send offload probes", "err", err)
				return
			}
			if round > 0 {
				t.send([]int{0})
			}
		}
		t.await(ctx, roundTime, done)
	}

	if controls := (rounds - 1) * offloadCopies; t.intact[probe.NoOffload] >= controls*3/4 {
		t.path.BadChecksum = t.intact[probe.ChecksumOffload] == 0
		t.path.BadSegmentation = t.intact[probe.SegmentationOffload] == 0
	}
}
