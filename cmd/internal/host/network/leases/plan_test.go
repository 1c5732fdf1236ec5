package leases

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// TestPlan: what is written, deleted, struck off and listed, by what is known.
func TestPlan(t *testing.T) {
	type table map[string]lease
	web := lease{Node: "me", Endpoint: "e1", Container: "web"}
	request := lease{Node: "me", Container: "web", Static: true}
	theirs := lease{Node: "other", Endpoint: "e9", Container: "db"}
	own, theirOwn := lease{Node: "me"}, lease{Node: "other"}
	at := func(used lease, node string) lease { used.Node = node; return used }
	for _, c := range []struct {
		what                string
		held, uses, reserve table
		size                int
		busy                string
		steps, conflicts    string
	}{
		{"all is well", table{"2": web, "3": theirs, "14": own, "13": theirOwn}, table{"2": web}, table{"14": {}}, 1, "", "", ""},
		{"a crash's left-over", table{"2": web}, nil, nil, 0, "", "delete 2", ""},
		{"a start under way", table{"2": web}, nil, nil, 0, "web", "", ""},
		{"a stopped container's request", table{"2": request}, table{"2": request}, table{"2": request}, 0, "", "", ""},
		{"one that an older release wrote", table{"2": request}, table{"2": request}, nil, 0, "", "put 2 web list", ""},
		{"one made without a leader", nil, table{"2": request}, nil, 0, "", "put 2 web list", ""},
		{"one for an address of the reserve", table{"14": own}, table{"14": request}, table{"14": {}}, 0, "", "put 14 web list", ""},
		{"one for what another host has", table{"2": theirs}, table{"2": request}, nil, 0, "", "", ""},
		{"one for what another host was given since", table{"2": theirs}, table{"2": request}, table{"2": request}, 0, "", "off 2 strike", ""},
		{"a request whose endpoint is gone", table{"2": {Node: "me", Container: "web", Endpoint: "e0", Static: true}}, table{"2": request}, nil, 0, "", "put 2 web list", ""},
		{"used without a leader", table{"14": own}, table{"14": web}, table{"14": web}, 1, "", "put 14 web unlist; put 13 - list", ""},
		{"its key is written already", table{"14": web}, table{"14": web}, table{"14": web}, 0, "", "off 14 unlist", ""},
		{"from a life before a takeover", nil, table{"2": web}, nil, 0, "", "put 2 web", ""},
		{"given to another since", table{"2": theirs}, table{"2": web}, nil, 0, "", "", "2 web db"},
		{"set aside for another since", table{"2": theirOwn}, table{"2": web}, nil, 0, "", "", "2 web "},
		{"an ordinary address given back without a leader", table{"2": web, "14": own}, nil, table{"2": {}, "14": {}}, 1, "", "delete 2 strike", ""},
		{"that one fills up", table{"2": web}, nil, table{"2": {}}, 1, "", "put 2 - list", ""},
		{"a crash while it was used", table{"14": own}, nil, table{"14": web}, 1, "", "put 14 - list", ""},
		{"set aside by who made the network", table{"14": own, "13": own}, nil, nil, 2, "", "put 13 - list; put 14 - list", ""},
		{"a new host", table{"14": theirOwn, "13": theirs}, nil, nil, 2, "", "put 12 - list; put 11 - list", ""},
		{"more hosts, smaller reserves", table{"14": own, "13": own}, nil, table{"14": {}, "13": {}}, 1, "", "delete 13 strike", ""},
		{"the cluster took it away", nil, nil, table{"14": {}}, 0, "", "off 14 strike", ""},
		{"the cluster gave it to another", table{"14": theirs}, nil, table{"14": {}}, 0, "", "off 14 strike", ""},
		{"a service's", table{"2": serviceLease("s1", "web")}, nil, nil, 0, "", "", ""},
		{"a service's, which this host gave before a takeover", table{"2": serviceLease("s1", "web")}, table{"2": web}, nil, 0, "", "", "2 web s1"},
		{"a service's, which was in reserve", table{"14": serviceLease("s1", "web")}, nil, table{"14": {}}, 0, "", "off 14 strike", ""},
		{"one for a service's", table{"2": serviceLease("s1", "web")}, table{"2": request}, nil, 0, "", "", ""},
		{"this host has another name now", table{"2": at(web, "before")}, nil, nil, 0, "", "", ""},
	} {
		t.Run(c.what, func(t *testing.T) {
			f := view{
				self: "me", pools: ipam.Pools([]netdriver.Subnet{subnet(t, "10.0.0.0/28")}), size: func(ipam.Pool) int { return c.size },
				held: map[netip.Addr]lease{}, uses: map[netip.Addr]lease{}, reserve: map[netip.Addr]lease{},
				busy: func(container string) bool { return c.busy != "" && container == c.busy },
			}
			for into, from := range map[*map[netip.Addr]lease]table{&f.held: c.held, &f.uses: c.uses, &f.reserve: c.reserve} {
				for last, l := range from {
					(*into)[netip.MustParseAddr("10.0.0."+last)] = l
				}
			}

			steps, conflicts := plan(f)
			if got := describeSteps(steps); got != c.steps {
				t.Errorf("steps %q, want %q", got, c.steps)
			}

			var words []string
			for _, x := range conflicts {
				words = append(words, fmt.Sprintf("%d %s %s", x.addr.As4()[3], x.mine.Container, x.other.Container))
			}

			if got := strings.Join(words, "; "); got != c.conflicts {
				t.Errorf("conflicts %q, want %q", got, c.conflicts)
			}
		})
	}
}

func describeSteps(steps []step) string {
	var out []string
	for _, s := range steps {
		last := s.addr.As4()[3]
		words := []string{fmt.Sprintf("delete %d", last)}
		switch {
		case s.listOnly:
			words = []string{fmt.Sprintf("off %d", last)}
		case s.put != nil && s.put.Container == "":
			words = []string{fmt.Sprintf("put %d -", last)}
		case s.put != nil:
			words = []string{fmt.Sprintf("put %d %s", last, s.put.Container)}
		}

		for word, is := range map[string]bool{"strike": s.strike, "list": s.list, "unlist": s.unlist} {
			if is {
				words = append(words, word)
			}
		}

		slices.Sort(words[1:])
		out = append(out, strings.Join(words, " "))
	}
	return strings.Join(out, "; ")
}
