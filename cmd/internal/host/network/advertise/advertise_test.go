package advertise

import (
	"net/netip"
	"strings"
	"testing"
)

func TestForStore(t *testing.T) {
	for _, c := range []struct{ advertise, want string }{
		{"lo", "127.0.0.1:7946"},
		{"lo:7000", "127.0.0.1:7000"},
		{"127.0.0.1", "127.0.0.1:7946"},
		{"127.0.0.1:7000", "127.0.0.1:7000"},
		{"lo:2376", "127.0.0.1:7946"}, // as the tutorial types it: dockerd's port
		{"", "127.0.0.1:7946"},        // what leads to the store
		{"lo:x", `"x" is not a port`},
		{"nope", "--cluster-advertise nope is neither an address nor an interface"},
	} {
		o, err := ForStore(c.advertise, "127.0.0.1:2379")
		if err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q: %v, want %s", c.advertise, err, c.want)
			}
			continue
		}
		if want, err := netip.ParseAddrPort(c.want); err != nil || o.Advertise != want || o.MTU == 0 {
			t.Errorf("%q: %+v, want %s", c.advertise, o, c.want)
		}
	}
}
