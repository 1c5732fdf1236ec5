package gossip

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// Echo is the latency and packet loss to a member, measured by the failure detector's recent probes.
type Echo struct {
	RoundTrip time.Duration // the median; 0 if no probe was answered
	Loss      float64       // the share of probes without a direct answer in time, 0 to 1
}

// echoWindow is how many probes of each member count.
const echoWindow = 100

// tcpPingRoundTrips is the number of round trips that a TCP ping takes.
const tcpPingRoundTrips = 4

// lost stands for the round trip of a probe that was not answered.
const lost time.Duration = -1

// echoes keeps the round trips of each member's last probes, oldest first. It implements memberlist.PingDelegate.
type echoes struct {
	mu     sync.Mutex
	probes map[string][]time.Duration
}

// Echo returns the measurements of the path to a member. They cost no packet of their own.
func (g *Gossip) Echo(id string) Echo {
	g.echoes.mu.Lock()
	defer g.echoes.mu.Unlock()

	return summarize(g.echoes.probes[id])
}

func summarize(all []time.Duration) Echo {
	if len(all) == 0 {
		return Echo{}
	}

	answered := slices.DeleteFunc(slices.Clone(all), func(d time.Duration) bool { return d == lost })
	e := Echo{Loss: float64(len(all)-len(answered)) / float64(len(all))}
	slices.Sort(answered)
	if len(answered) > 0 {
		e.RoundTrip = answered[len(answered)/2]
	}
	return e
}

func (e *echoes) AckPayload() []byte { return nil }

func (e *echoes) NotifyPingComplete(n *memberlist.Node, rtt time.Duration, _ []byte) {
	e.add(n.Name, max(rtt, 0))
}

// missed records a lost probe, and reports whether to skip the fallback TCP ping. It is called from
// DisableTcpPingsForNode, the only hook that memberlist calls when a probe gets no direct answer.
//
// A TCP ping to a distant member cannot finish within the probe, and the member would log an aborted connection for
// every lost packet. The ping is still tried after two misses in a row, when memberlist allows more time.
func (e *echoes) missed(id string) (disable bool) {
	e.mu.Lock()
	all := e.probes[id]
	// memberlist starts the TCP ping after probeTimeout, and ends the probe after probeInterval.
	tooDistant := tcpPingRoundTrips*summarize(all).RoundTrip > probeInterval-probeTimeout // false if all is empty
	disable = tooDistant && all[len(all)-1] != lost
	e.mu.Unlock()

	e.add(id, lost)
	return disable
}

func (e *echoes) add(id string, rtt time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.probes == nil {
		e.probes = map[string][]time.Duration{}
	}

	all := append(e.probes[id], rtt)
	e.probes[id] = all[max(0, len(all)-echoWindow):]
}

// forget drops a member's probes, so that the time for which it was down does not count as loss.
func (e *echoes) forget(id string) {
	e.mu.Lock()
	defer e.mu.Unlock()

	delete(e.probes, id)
}
