package lastresort

import (
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

func replica(address string, awaited bool) cluster.Owned {
	return cluster.Owned{Alive: true, Awaited: awaited, Record: cluster.Record{
		Address: netip.MustParseAddr(address), PrefixLen: 24, MAC: "of " + address,
		Names:   []string{"at-" + address, "Alias"},
		Service: &cluster.Service{ID: "web", Names: []string{"web"}},
		Ports:   []cluster.Port{{Proto: "tcp", Port: 80, Four: 1}},
	}}
}

func TestTrim(t *testing.T) {
	const whole = "alive true, serves true, 1 ports, [at-10.0.0.2 Alias]"
	dead := replica("10.0.0.3", false)
	dead.Alive = false
	here := &state.Service{ID: "web", Ports: []state.ServicePort{{Proto: "tcp", Published: 80}}}

	for name, c := range map[string]struct {
		other cluster.Owned
		local []*state.Service
		want  string
	}{
		"the other replica is dead":        {other: dead, want: whole},
		"the other replica is awaited too": {other: replica("10.0.0.3", true), want: whole},
		"another replica serves":           {other: replica("10.0.0.3", false), want: "alive true, serves false, 0 ports, [at-10.0.0.2]"},
		"a replica begins to serve here":   {local: []*state.Service{here}, want: "alive true, serves false, 0 ports, [at-10.0.0.2 Alias]"},
		"a successor has the address":      {other: replica("10.0.0.2", false), want: "alive false"},
	} {
		records := []cluster.Owned{replica("10.0.0.2", true), c.other}
		r := Trim(records, func() []*state.Service { return c.local })[0]

		got := fmt.Sprintf("alive %t, serves %t, %d ports, %v", r.Alive, r.Service != nil, len(r.Ports), r.Names)
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %s; want %s", name, got, c.want)
		}
		if !reflect.DeepEqual(records[0], replica("10.0.0.2", true)) {
			t.Errorf("%s: the stored record has changed", name)
		}
	}
}
