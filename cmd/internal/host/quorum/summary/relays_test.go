package summary

import (
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster"
)

// TestRelays: x, y and z only dial out.
func TestRelays(t *testing.T) {
	now := time.Now()
	led, lost := cluster.Status{HasLeader: true}, cluster.Status{LastLeader: "y", Since: now.Add(-time.Minute)}
	for _, c := range []struct {
		hosts, self string
		st          cluster.Status
		want, not   string
	}{
		{"A X Y", "a", led, "If a fails", "of them fail"},
		{"A X Y", "x", led, "a is a single point of failure: x, y only dial out", "If 2 of them fail"},
		{"A X Y", "x", led, "Join or promote a second manager that can be dialled", "witness"},
		{"A X +Z", "x", led, "If a fails", "If 2 of them fail"},
		{"A X +W", "x", led, "If 2 of them fail", "single point"},
		{"A X +W y", "x", led, "their containers lose each other, whose packets no witness relays", "If a fails"},
		{"A B X y", "x", led, "If 2 of them fail", "single point"},
		{"A B- X y", "x", led, "Bring b back", "Join or"},
		{"A B- C- D E f- x y", "x", led, "a is a single point of failure", "d is a single"},
		{"A B- C- D E f- x y", "x", led, "only the three oldest managers that can be dialled relay. Bring b or c back", "witness"},
		{"A B X Y Z", "x", led, "If 3 of them fail, or all of a, b", "single point"},
		{"A x", "x", led, "on a third machine that can be dialled", "single point"},
		{"A X Y", "x", lost, "look at the links from this host and from y to a", "link between"},
		{"A X Y", "a", lost, "link between this host and y", "through"},
		{"A- X Y", "x", lost, "bring back a manager that can be dialled", "link between"},
		{"A- X Y-", "x", lost, "y may be up, but this host hears it only through a manager", "link between"},
	} {
		v := View{Clustered: true, Members: hostsOf(c.hosts), Status: c.st, Now: now}
		for i, m := range v.Members {
			v.Members[i].DialOut = m.Name >= "x"
			if m.Name == c.self {
				v.Self = v.Members[i].Node
			}
		}

		if got := strings.Join(v.Summary(), "\n"); !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
			t.Errorf("%s on %s: want %q and not %q in\n%s", c.hosts, c.self, c.want, c.not, got)
		}
	}
}
