package api

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestPortWildcardsOf(t *testing.T) {
	for name, want := range map[string]PortWildcards{
		"": {}, "web": {}, "ann@example.com": {},
		"@0.0.0.0": {IPv4: true}, "web@::": {IPv6: true}, "a@b@[::],0.0.0.0": {IPv4: true, IPv6: true},
	} {
		port := swarm.PortConfig{Name: name}
		if got, err := PortWildcardsOf(port), CheckPortWildcards(port); got != want || err != nil {
			t.Errorf("%q: got %+v, %v", name, got, err)
		}
	}
	for _, name := range []string{"@127.0.0.1", "db@0.0.0.0,::1"} {
		if CheckPortWildcards(swarm.PortConfig{Name: name}) == nil {
			t.Errorf("%q is accepted, although its address would be dropped", name)
		}
	}
}

func FuzzPortWildcards(f *testing.F) {
	f.Add("web@0.0.0.0", false, true)
	f.Add("a@b,", true, true)
	f.Fuzz(func(t *testing.T, name string, ipv4, ipv6 bool) {
		want := PortWildcards{IPv4: ipv4, IPv6: ipv6}
		port := WithPortWildcards(swarm.PortConfig{Name: name}, want)
		if got, err := PortWildcardsOf(port), CheckPortWildcards(port); !want.IsZero() && (got != want || err != nil) {
			t.Errorf("%q with %+v is %q, which has %+v, %v", name, want, port.Name, got, err)
		}
	})
}
