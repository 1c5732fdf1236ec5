package doctor

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

// TestJourney follows a packet to where it ends.
func TestJourney(t *testing.T) {
	at := netip.MustParseAddr
	for _, c := range []struct {
		name   string
		breaks func(*Journey)
		want   string // kind, host and cure; "" is nothing
	}{
		{"it arrives", func(*Journey) {}, ""},
		{"no such container", func(j *Journey) { j.To = Box{Name: "bbox3"} }, "no-container : minictl ps -a"},
		{"a host that is silent", func(j *Journey) { j.To, j.Deaf = Box{Name: "bbox3"}, []string{"host3"} }, "no-container : minictl doctor"},
		{"stopped", func(j *Journey) { j.To.Running = false }, "not-running host1: minictl start bbox1"},
		{"other networks", func(j *Journey) { j.From.Plugs = []Plug{{Network: "bridge", ID: "b2", Unnamed: true}} }, "no-common-network host2: minictl network connect ov_net1 bbox2"},
		{"only the caller is on one for all hosts", func(j *Journey) { j.To.Plugs = []Plug{{Network: "bridge", ID: "b1", Unnamed: true}} }, "no-common-network host1: minictl network connect ov_net1 bbox1"},
		{"bridges of two hosts", func(j *Journey) {
			j.From.Plugs, j.To.Plugs = []Plug{{Network: "net1", ID: "b2"}}, []Plug{{Network: "net1", ID: "b1"}}
		}, "no-common-network : Make one and connect both"},
		{"no name", func(j *Journey) { j.Attempt.Found = nil }, "no-name host2: minictl restart bbox2"},
		{"another of that name", func(j *Journey) { j.Attempt.Found = []netip.Addr{at("10.0.0.9")} }, "no-name host2: minictl restart bbox2"},
		{"a row is missing", func(j *Journey) { j.Attempt = Attempt{Found: j.Attempt.Found, Row: "gone"} }, "rows : Another program"},
		{"lost", func(j *Journey) { j.Attempt = Attempt{Found: j.Attempt.Found} }, "packets-lost host1: minictl restart bbox1"},
		{"on loopback", func(j *Journey) {
			j.Port, j.Attempt.Contact, j.To.Listens = 5432, Closed, []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:5432")}
		}, "listens-on-loopback : Have it listen on 0.0.0.0:5432"},
		{"on another port", func(j *Journey) {
			j.Port, j.Attempt.Contact, j.To.Listens = 5432, Closed, []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:80")}
		}, "no-listener : minictl logs bbox1"},
		{"rules inside", func(j *Journey) { j.Port, j.Attempt.Contact = 80, Silent }, "firewall-inside host1: minictl logs bbox1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			j := Journey{
				From:    Box{Name: "bbox2", Host: "host2", Running: true, Plugs: []Plug{{Network: "ov_net1", ID: "o1", Global: true, Addr: at("10.0.0.3")}}},
				To:      Box{Name: "bbox1", Host: "host1", Running: true, Plugs: []Plug{{Network: "ov_net1", ID: "o1", Global: true, Addr: at("10.0.0.2")}}},
				Attempt: Attempt{Found: []netip.Addr{at("10.0.0.2")}, Pings: true},
			}
			c.breaks(&j)
			findings := j.Sets()
			if len(findings) == 0 {
				findings = j.Arrives()
			}

			got := ""
			for _, f := range findings {
				got += f.Kind + " " + f.On + ": " + f.Cure + f.Advice
				if !strings.HasSuffix(f.Cause, ".") || f.Severity == api.SeverityNote {
					t.Errorf("not a whole finding: %+v", f)
				}
			}
			if c.want == "" && got != "" || !strings.HasPrefix(got, c.want) {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}
