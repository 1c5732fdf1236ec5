package dnsd

import (
	"sync/atomic"
	"time"
)

const (
	// refusalPause is how long reading a container's socket pauses for each query refused by the budget. That allows a
	// thousand refusals a second, the query rate of a busy container. At five thousand a second, other containers took
	// four times as long to start.
	//
	// Queued queries, also for local names, wait up to five seconds (see backlog). The kernel drops the rest at the
	// sender's expense.
	refusalPause = time.Millisecond
	// longestPause limits one wait. The remainder carries over to the next query.
	longestPause = 50 * time.Millisecond
)

// throttle slows down a container that exceeds its budget, because refusing queries also takes CPU time.
type throttle struct{ delay atomic.Int64 }

func (p *throttle) refused() { p.delay.Add(int64(refusalPause)) }

// wait sleeps for the accumulated delay.
func (p *throttle) wait() {
	d := min(time.Duration(p.delay.Load()), longestPause)
	if d <= 0 {
		return
	}
	began := time.Now()
	<-time.After(d)
	p.delay.Add(-min(int64(time.Since(began)), p.delay.Load())) // credit oversleeping too
}
