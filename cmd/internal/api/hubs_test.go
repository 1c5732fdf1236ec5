package api

import "testing"

func TestHubsAllow(t *testing.T) {
	both := Hubs{"monitor", "shared"}
	for _, c := range []struct {
		hubs Hubs
		a, b string
		want bool
	}{
		{nil, "acme", "shop", true},
		{nil, "", "", true},
		{both, "acme", "shared", true},
		{both, "acme", "monitor", true},
		{both, "monitor", "shared", true},
		{both, "acme", "acme", true},
		{both, "acme", "shop", false},
		{both, "", "shared", true},
		{both, "", "acme", false},
		{both, "", "", false},
	} {
		if c.hubs.Allow(c.a, c.b) != c.want || c.hubs.Allow(c.b, c.a) != c.want {
			t.Errorf("the hubs %v allow %q and %q: want %v in both directions", c.hubs, c.a, c.b, c.want)
		}
	}
}
