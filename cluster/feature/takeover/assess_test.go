package takeover

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

// TestAssess writes a cluster as words: upper case votes, a trailing - is down, and the first word is this host.
func TestAssess(t *testing.T) {
	t.Parallel()
	const never = -1
	now := time.Unix(1e9, 0)
	for _, tc := range []struct {
		members       string
		heard, opened int // seconds ago
		want          string
	}{
		{"a B-", 5, 60, "1 missing, 0 others"},
		{"A B- C- d- e", never, 5, "2 missing, 1 others"},
		{"a B-", 4, 60, "a leader was heard 4s ago"},
		{"a B-", never, 2, "has listened for 2s only"},
		{"a B", 1, 60, "may be restarting; try again in 5s"},
		{"A B C-", 59, 60, "2 of the 3"},
		{"A B C-", 60, 60, "1 missing, 0 others"},
	} {
		o := Observed{Opened: now.Add(-time.Duration(tc.opened) * time.Second)}
		if tc.heard != never {
			o.LastContact = now.Add(-time.Duration(tc.heard) * time.Second)
		}
		for _, w := range strings.Fields(tc.members) {
			m := node.Member{Voter: w == strings.ToUpper(w)}
			if !strings.HasSuffix(w, "-") {
				m.State = node.Up
			}
			o.Members = append(o.Members, m)
		}
		o.Voter = o.Members[0].Voter

		r, err := Assess(o, now)
		got := fmt.Sprintf("%d missing, %d others", len(r.Missing), len(r.Others))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}
