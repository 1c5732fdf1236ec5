package records

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// reportInterval is the time between the reports of a host that is sound, or that has no route to serve.
	reportInterval = 5 * time.Second
	// probeInterval is the time between the attempts to connect to a host's addresses.
	probeInterval = 15 * time.Second
	// maxProbers is how many other hosts try that. One of them may lack IPv6, or have a fault of its own.
	maxProbers = 2
)

// observation is what an observer has last learned.
type observation struct {
	isAsked bool        // the first question has been answered, or has failed
	report  *hostReport // nil unless the last question was answered
	// reachable says for each guessed address whether visitors can probably connect. It is nil until the sound proxy has been probed.
	reachable map[netip.Addr]bool
	// isUntested is set if the host has no live peer, so that reachable is only an assumption.
	isUntested bool
}

// observer asks one host for its report, and has other hosts connect to it.
type observer struct {
	*monitor
	id   node.ID
	last atomic.Pointer[observation]
}

func (o *observer) observation() observation {
	if last := o.last.Load(); last != nil {
		return *last
	}
	return observation{}
}

// run observes the host until ctx ends.
func (o *observer) run(ctx context.Context) {
	var lastReport, lastProbe time.Time
	for ctx.Err() == nil {
		last := o.observation()
		members := o.Members()
		i := slices.IndexFunc(members, func(m node.Member) bool { return m.ID == o.id })

		// A deploy waits for a proxy that has been in doubt.
		isAwaited := last.report == nil || (last.report.Sign == signDoubt && o.hasRoutes())
		switch {
		case i < 0 || !members[i].Alive():
			o.last.Store(&observation{isAsked: true})
		case isAwaited || time.Since(lastReport) >= reportInterval:
			lastReport = time.Now()
			isProbeDue := last.reachable == nil || time.Since(lastProbe) >= probeInterval
			if isProbeDue {
				lastProbe = lastReport
			}
			o.last.Store(new(o.observe(ctx, members[i].Node, last, isProbeDue)))
		}
		wait.Sleep(ctx, tick)
	}
}

func (o *observer) observe(ctx context.Context, n node.Node, last observation, isProbeDue bool) observation {
	callCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := callReport.Do(callCtx, o.Peers, n.ID, reportRequest{Firewall: isProbeDue})
	if err != nil {
		return observation{isAsked: true}
	}

	next := observation{isAsked: true, report: &answer}
	if answer.Sign != signSound {
		return next
	}
	next.reachable = last.reachable
	next.isUntested = last.isUntested
	if !isProbeDue {
		return next
	}

	addrs := guessAddresses(n, answer.Outbound)
	probers := o.probers()
	reached := addrs[:min(len(addrs), 1)] // an untested host gets its IPv4 address, if it has one, because IPv6 is often broken
	if len(probers) > 0 && len(addrs) > 0 {
		probeCtx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		answers, _ := callConnect.DoAll(probeCtx, o.Peers, probers, addrs) // one answer is enough
		if len(answers) == 0 {
			return next
		}
		reached = sorted(slices.Collect(maps.Values(answers))...)
	}

	next.isUntested = len(probers) == 0
	next.reachable = map[netip.Addr]bool{}
	for _, addr := range addrs {
		next.reachable[addr] = slices.Contains(reached, addr) && !answer.Blocked
	}
	return next
}

// probers returns the hosts that try the observed host's addresses, since its own connections pass no provider's firewall.
func (o *observer) probers() []node.Node {
	var managers, workers []node.Node
	for _, m := range o.Members() {
		switch {
		case m.ID == o.id || !m.Alive() || m.Witness:
		case m.IsWorker():
			workers = append(workers, m.Node)
		default:
			managers = append(managers, m.Node)
		}
	}
	all := slices.Concat(managers, workers)
	return all[:min(len(all), maxProbers)]
}
