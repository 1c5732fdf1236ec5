package doctor

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

// TestTrace checks the finding for each point at which a packet can be lost.
func TestTrace(t *testing.T) {
	at := netip.MustParseAddr
	for _, c := range []struct {
		name   string
		breaks func(*Trace)
		want   string // kind, host and cure; "" is nothing
	}{
		{"it arrives", func(*Trace) {}, ""},
		{"no such container", func(tr *Trace) { tr.To = Container{Name: "bbox3"} }, "no-container : minictl cluster ps -a"},
		{"a host that is silent", func(tr *Trace) { tr.To, tr.Unanswered = Container{Name: "bbox3"}, []string{"host3"} }, "no-container : minictl doctor"},
		{"stopped", func(tr *Trace) { tr.To.Running = false }, "not-running host1: minictl start bbox1"},
		{"other networks", func(tr *Trace) { tr.From.Endpoints = []Endpoint{{Network: "bridge", ID: "b2", Unnamed: true}} }, "no-common-network host2: minictl network connect ov_net1 bbox2"},
		{"only the caller is on one for all hosts", func(tr *Trace) { tr.To.Endpoints = []Endpoint{{Network: "bridge", ID: "b1", Unnamed: true}} }, "no-common-network host1: minictl network connect ov_net1 bbox1"},
		{"bridges of two hosts", func(tr *Trace) {
			tr.From.Endpoints, tr.To.Endpoints = []Endpoint{{Network: "net1", ID: "b2"}}, []Endpoint{{Network: "net1", ID: "b1"}}
		}, "no-common-network : Create one"},
		{"no name", func(tr *Trace) { tr.Attempt.Found = nil }, "no-name host2: minictl restart bbox2"},
		{"another of that name", func(tr *Trace) { tr.Attempt.Found = []netip.Addr{at("10.0.0.9")} }, "no-name host2: minictl restart bbox2"},
		{"a row is missing", func(tr *Trace) { tr.Attempt = Attempt{Found: tr.Attempt.Found, Row: "gone"} }, "rows : Another program"},
		{"lost", func(tr *Trace) { tr.Attempt = Attempt{Found: tr.Attempt.Found} }, "packets-lost host1: minictl restart bbox1"},
		{"on loopback", func(tr *Trace) {
			tr.Port, tr.Attempt.Contact, tr.To.Listens = 5432, Closed, []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:5432")}
		}, "listens-on-loopback : Have it listen on 0.0.0.0:5432"},
		{"on another port", func(tr *Trace) {
			tr.Port, tr.Attempt.Contact, tr.To.Listens = 5432, Closed, []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:80")}
		}, "no-listener : Check `minictl --node host1 logs bbox1"},
		{"rules inside", func(tr *Trace) { tr.Port, tr.Attempt.Contact = 80, Silent }, "firewall-inside host1: minictl logs bbox1"},
		{"a row for the replies is missing", func(tr *Trace) { tr.Attempt.Pings, tr.ReturnRow = false, "gone" }, "rows : Another program"},
		{"icc is off", func(tr *Trace) { tr.Attempt.Pings, tr.To.Endpoints[0].NoICC = false, true }, "icc-disabled : Connect both"},
		{"another resolver", func(tr *Trace) { tr.From.Nameserver = at("192.0.2.53") }, "resolv-conf host2: minictl exec -u 0 bbox2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tr := Trace{
				From:    Container{Name: "bbox2", Host: "host2", Running: true, Endpoints: []Endpoint{{Network: "ov_net1", ID: "o1", Global: true, Addr: at("10.0.0.3")}}},
				To:      Container{Name: "bbox1", Host: "host1", Running: true, Endpoints: []Endpoint{{Network: "ov_net1", ID: "o1", Global: true, Addr: at("10.0.0.2")}}},
				Attempt: Attempt{Found: []netip.Addr{at("10.0.0.2")}, Pings: true},
			}
			c.breaks(&tr)
			findings := tr.CheckSetup()
			if len(findings) == 0 {
				findings = tr.CheckDelivery()
			}

			got := ""
			for _, f := range findings {
				got += f.Code + " " + f.On + ": " + f.Cure + f.Advice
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
