package doctor

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestFindingsOfRequests(t *testing.T) {
	host, cdn := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.9")
	route := api.RouteStatus{Route: api.Route{Host: "a.com", Port: 80}, Service: "web"}
	site := Site{Route: route, Proxies: []Proxy{{Addrs: []netip.Addr{host}}}}
	loop := api.ProbeResult{Status: 308, Loop: true}
	answers := func(second api.ProbeResult) []api.Finding {
		return CheckAnswers(route, []api.ReplicaProbe{{Result: api.ProbeResult{Status: 404}}, {Result: second}})
	}
	onHostname := Container{Running: true, Endpoints: []Endpoint{{Addr: host}}, Listens: []netip.AddrPort{netip.AddrPortFrom(host, 80)}}

	for _, c := range []struct {
		got        []api.Finding
		code, text string
	}{
		{answers(api.ProbeResult{Failure: api.ProbeTimeout}), "route-failing", "no answer from 1 of 2 replicas"},
		{answers(api.ProbeResult{Failure: api.ProbeTLS}), "route-to-tls", "TLS on port 80"},
		{answers(loop), "redirect-loop", "the application trust"},
		{site.CheckVisit("https://a.com", host, loop), "redirect-loop", "the application trust"},
		{site.CheckVisit("https://a.com", cdn, loop), "redirect-loop", "--trusted-proxy-add 192.0.2.9"},
		{site.CheckVisit("https://a.com/x", host, api.ProbeResult{Status: 500}), "route-failing", "/x at 192.0.2.1 gets 500"},
		{CheckListener(route, onHostname), "listens-on-loopback", "HOSTNAME=0.0.0.0"},
	} {
		if len(c.got) != 1 || c.got[0].Code != c.code || !strings.Contains(c.got[0].Cause+c.got[0].Advice+c.got[0].Cure, c.text) {
			t.Errorf("got %+v, want %s with %q", c.got, c.code, c.text)
		}
	}
}
