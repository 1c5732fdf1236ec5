package clocks

import (
	"cmp"
	"slices"
	"time"
)

// Tolerance is how far apart two clocks may be and still agree.
const Tolerance = 30 * time.Second

// Kind is the evidence against a clock.
type Kind string

// The kinds, the surest first.
const (
	Unset    Kind = "unset"    // it shows a time that has long passed
	Apart    Kind = "apart"    // it differs from a group of clocks that ranks higher; see group.compare
	Disputed Kind = "disputed" // it differs from others, which may as well be the wrong ones
	Stepped  Kind = "stepped"  // it has jumped, and nothing says whether to the right time or away from it
)

// Fault is one wrong time, on one or more hosts.
type Fault struct {
	Kind   Kind
	Hosts  []string
	Shows  time.Time
	Others []string      // the hosts that it differs from
	Ahead  time.Duration // of Others, or of the time before the step; negative: behind
}

// host is a host's name with the reading of its clock. A reading is Doubtful if the clock was never set, or has jumped.
type host struct {
	name string
	reading
}

func agree(a, b time.Time) bool { return a.Sub(b).Abs() <= Tolerance }

// compare returns the faults that hosts' clocks show at one moment. A clock before earliest was never set. The others
// are grouped by the time they show, and the group that ranks highest is taken to be right.
func compare(hosts []host, earliest time.Time) (faults []Fault) {
	slices.SortFunc(hosts, func(a, b host) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.name, b.name)) })

	var unset group
	for len(hosts) > 0 && hosts[0].Time.Before(earliest) {
		unset, hosts = append(unset, hosts[0]), hosts[1:]
	}
	if len(unset) > 0 {
		faults = append(faults, Fault{Kind: Unset, Hosts: unset.names(), Shows: unset[0].Time})
	}

	var right group
	for len(hosts) > 0 {
		var g group
		g, hosts = strongest(hosts)
		if right == nil {
			right = g
			continue
		}

		f := Fault{Kind: Apart, Hosts: g.names(), Shows: g[0].Time, Others: right.names(), Ahead: g[0].Time.Sub(right[0].Time)}
		if g.compare(right) == 0 {
			f.Kind = Disputed
		}
		faults = append(faults, f)
	}
	return faults
}

// group holds hosts that agree on the time with the group's first host.
type group []host

// strongest returns the group that ranks highest by group.compare, and the other hosts.
func strongest(hosts []host) (best group, rest []host) {
	for _, center := range hosts {
		g, others := group{center}, []host(nil)
		for _, h := range hosts {
			if !agree(h.Time, center.Time) {
				others = append(others, h)
			} else if h.name != center.name {
				g = append(g, h)
			}
		}

		if g.compare(best) > 0 {
			best, rest = g, others
		}
	}
	return best, rest
}

// compare ranks two groups by their number of hosts that are not Doubtful, and then by size.
func (g group) compare(o group) int {
	return cmp.Or(cmp.Compare(g.sure(), o.sure()), cmp.Compare(len(g), len(o)))
}

func (g group) sure() (n int) {
	for _, h := range g {
		if !h.Doubtful {
			n++
		}
	}
	return n
}

func (g group) names() (names []string) {
	for _, h := range g {
		names = append(names, h.name)
	}
	slices.Sort(names)
	return names
}
