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
		{"store and host agree", table{"2": web, "3": theirs, "14": own, "13": theirOwn}, table{"2": web}, table{"14": {}}, 1, "", "", ""},
		{"lease left by a crash is deleted", table{"2": web}, nil, nil, 0, "", "delete 2", ""},
		{"starting container keeps its lease", table{"2": web}, nil, nil, 0, "web", "", ""},
		{"stopped container keeps its requested address", table{"2": request}, table{"2": request}, table{"2": request}, 0, "", "", ""},
		{"request missing from the reserve list is listed", table{"2": request}, table{"2": request}, nil, 0, "", "put 2 web list", ""},
		{"request made without a leader is stored", nil, table{"2": request}, nil, 0, "", "put 2 web list", ""},
		{"request takes an address from the own reserve", table{"14": own}, table{"14": request}, table{"14": {}}, 0, "", "put 14 web list", ""},
		{"request for another host's address waits", table{"2": theirs}, table{"2": request}, nil, 0, "", "", ""},
		{"listed request is dropped once another host has the address", table{"2": theirs}, table{"2": request}, table{"2": request}, 0, "", "off 2 strike", ""},
		{"request loses its removed endpoint", table{"2": {Node: "me", Container: "web", Endpoint: "e0", Static: true}}, table{"2": request}, nil, 0, "", "put 2 web list", ""},
		{"reserve address used without a leader is stored and replaced", table{"14": own}, table{"14": web}, table{"14": web}, 1, "", "put 14 web unlist; put 13 - list", ""},
		{"stored lease leaves the reserve list", table{"14": web}, table{"14": web}, table{"14": web}, 0, "", "off 14 unlist", ""},
		{"lease lost in a recovery is stored again", nil, table{"2": web}, nil, 0, "", "put 2 web", ""},
		{"used address that another host has leased is a conflict", table{"2": theirs}, table{"2": web}, nil, 0, "", "", "2 web db"},
		{"used address in another host's reserve is a conflict", table{"2": theirOwn}, table{"2": web}, nil, 0, "", "", "2 web "},
		{"address freed without a leader is deleted if the reserve is full", table{"2": web, "14": own}, nil, table{"2": {}, "14": {}}, 1, "", "delete 2 strike", ""},
		{"address freed without a leader refills the reserve", table{"2": web}, nil, table{"2": {}}, 1, "", "put 2 - list", ""},
		{"crashed container's address returns to the reserve", table{"14": own}, nil, table{"14": web}, 1, "", "put 14 - list", ""},
		{"addresses reserved at the network's creation are listed", table{"14": own, "13": own}, nil, nil, 2, "", "put 13 - list; put 14 - list", ""},
		{"new host reserves free addresses", table{"14": theirOwn, "13": theirs}, nil, nil, 2, "", "put 12 - list; put 11 - list", ""},
		{"reserve shrinks to its size", table{"14": own, "13": own}, nil, table{"14": {}, "13": {}}, 1, "", "delete 13 strike", ""},
		{"deleted reservation leaves the list", nil, nil, table{"14": {}}, 0, "", "off 14 strike", ""},
		{"reservation that another host has leased leaves the list", table{"14": theirs}, nil, table{"14": {}}, 0, "", "off 14 strike", ""},
		{"service's lease stays", table{"2": serviceLease("s1", "web")}, nil, nil, 0, "", "", ""},
		{"used address that a service has leased is a conflict", table{"2": serviceLease("s1", "web")}, table{"2": web}, nil, 0, "", "", "2 web s1"},
		{"reservation that a service has leased leaves the list", table{"14": serviceLease("s1", "web")}, nil, table{"14": {}}, 0, "", "off 14 strike", ""},
		{"request for a service's address waits", table{"2": serviceLease("s1", "web")}, table{"2": request}, nil, 0, "", "", ""},
		{"lease under this host's former ID stays", table{"2": at(web, "before")}, nil, nil, 0, "", "", ""},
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
