package paths

import (
	"slices"
	"time"
)

const (
	interval = time.Second     // between pings
	overdue  = 2 * time.Second // an answer that takes longer counts as lost
	window   = 100             // pings that are remembered
	streak   = 3               // pings in a row that change the verdict on a lane
)

// history is the recent pings of one peer in one lane, oldest first. A lane is one way to the peer: direct, or through
// a particular relay host.
type history struct{ pings []ping }

type ping struct {
	seq  uint16
	sent time.Time
	took time.Duration // 0: no answer
}

func (h *history) send(seq uint16, now time.Time) {
	h.pings = append(h.pings[max(len(h.pings)-window+1, 0):], ping{seq: seq, sent: now})
}

func (h *history) answer(seq uint16, now time.Time) {
	for i, p := range slices.Backward(h.pings) {
		if took := now.Sub(p.sent); p.seq == seq && p.took == 0 && took < overdue {
			h.pings[i].took = max(took, 1) // at least 1 ns, because 0 means no answer
		}
	}
}

// settled returns the pings without the latest unanswered ones that are younger than half an interval, whose answers
// may still be under way.
func (h *history) settled(now time.Time) []ping {
	n := len(h.pings)
	for n > 0 && h.pings[n-1].took == 0 && now.Sub(h.pings[n-1].sent) < interval/2 {
		n--
	}

	return h.pings[:n]
}

// recent counts how many of the last pings, up to streak, were answered and how many were not.
func (h *history) recent(now time.Time) (answered, lost int) {
	pings := h.settled(now)
	for _, p := range pings[max(len(pings)-streak, 0):] {
		if p.took > 0 {
			answered++
		} else {
			lost++
		}
	}

	return answered, lost
}

func (h *history) works(now time.Time) bool {
	answered, _ := h.recent(now)

	return answered > 0
}

// figures returns the median round trip time and the share of lost pings. Only pings since the last outage (streak
// losses in a row) count, because an outage says nothing about the path's quality.
func (h *history) figures(now time.Time) (roundTrip time.Duration, loss float64) {
	var (
		times      []time.Duration
		count, run int // the pings since the last outage, and the current number of losses in a row
	)

	for _, p := range h.settled(now) {
		if p.took == 0 {
			count, run = count+1, run+1
			continue
		}

		if run >= streak || len(times) == 0 { // losses before the very first answer do not count either
			times, count = nil, 0
		}
		times, count, run = append(times, p.took), count+1, 0
	}

	if count == 0 {
		return 0, 0
	}
	if len(times) == 0 || run >= streak {
		return 0, 1
	}

	slices.Sort(times)

	return times[len(times)/2], 1 - float64(len(times))/float64(count)
}

// choose returns the lane to use, out of lanes, which is ordered best first. A working lane is replaced only by a
// better lane that has answered streak pings in a row. A broken lane is replaced by the best working lane.
func choose(current lane, lanes []lane, of func(lane) *history, now time.Time) lane {
	if !slices.Contains(lanes, current) {
		current = direct
	}

	works := of(current).works(now)
	for _, l := range lanes {
		answered, _ := of(l).recent(now)
		if works && (l == current || answered == streak) || !works && answered > 0 {
			return l
		}
	}

	return current
}
