package private

import (
	"net/netip"
	"testing"
)

func TestContains(t *testing.T) {
	for text, want := range map[string]bool{
		"127.0.0.1": true, "10.1.2.3": true, "172.31.0.1": true, "192.168.0.1": true, "100.100.1.1": true, "::ffff:10.0.0.1": true,
		"::1": true, "fd7a:115c:a1e0::1": true, "fe80::1%eth0": true,
		"172.32.0.1": false, "100.128.0.1": false, "203.0.113.9": false, "::ffff:203.0.113.9": false, "2001:db8::1": false, "240.0.0.1": false,
	} {
		if got := Contains(netip.MustParseAddr(text)); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
