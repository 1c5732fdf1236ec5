package networks

import (
	"strings"
	"testing"
)

// FuzzEndpointSysctls checks that every accepted setting applies only to the endpoint's own interface.
func FuzzEndpointSysctls(f *testing.F) {
	f.Add("net.ipv4.conf.IFNAME.log_martians=1,net.ipv4.conf.ifname.forwarding=0")
	f.Fuzz(func(t *testing.T, s string) {
		keys, values, err := ParseSysctls(s)
		if err != nil {
			return
		}
		if len(keys) != len(values) || len(keys) == 0 {
			t.Errorf("%q: %d keys, %d values", s, len(keys), len(values))
		}
		for _, k := range keys {
			if strings.ContainsAny(k, "/ ") || strings.Contains(k, "..") || !strings.HasPrefix(k, "net.") || strings.Count(k, ".IFNAME.") != 1 {
				t.Errorf("%q gives %q", s, k)
			}
		}
	})
}
