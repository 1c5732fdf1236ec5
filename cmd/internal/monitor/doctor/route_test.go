package doctor

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func routed(t *testing.T, text, service string) api.RouteStatus {
	t.Helper()
	r, err := api.ParseRoute(text)
	if err != nil {
		t.Fatal(err)
	}
	return api.RouteStatus{Route: r, Service: service, Certificate: &api.CertificateStatus{Serial: "1"}}
}

// says fails unless the findings contain want. The empty text stands for no finding.
func says(t *testing.T, name string, findings []api.Finding, want string) {
	t.Helper()
	got := ""
	for _, f := range findings {
		got += fmt.Sprintln(f.Severity, f.Code, f.Cause, f.Advice, f.Cure)
	}
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s: %q, want %q", name, got, want)
	}
}

func TestRouteOf(t *testing.T) {
	second := routed(t, "shop.example.com/api:80", "second")
	second.Shadowed = "api"
	all := []api.RouteStatus{
		second, routed(t, "*.example.com:80,cert=c", "any"), routed(t, "shop.example.com:80", "web"),
		routed(t, "shop.example.com/api:80", "api"), routed(t, "docs.example.org/v1:80", "docs"), routed(t, "[fd00::1]:80", "six"),
	}

	for text, want := range map[string]string{
		"shop.example.com": "web", "HTTPS://Shop.Example.com./": "web", "shop.example.com:443": "web", "shop.example.com/apiary": "web",
		"http://shop.example.com:80/api/a%20b?q=1#top": "api", "shop.example.com/api:80,strip": "api", "shop.example.com/api//x:y": "api",
		"a.example.com": "any", "https://[fd00::1]/x": "six",
		"docs.example.org": "nearest is docs.example.org/v1", "dosc.example.org": "nearest is docs", "www.docs.example.org": "nearest is docs",
		"other.net": "--route-add other.net:PORT",
	} {
		at, err := ParseAddress(text)
		if err != nil || !IsAddress(text) {
			t.Errorf("%s: %v", text, err)
		} else if r, ok := RouteOf(at, all); !ok {
			says(t, text, NoRoute(at, all), want)
		} else if r.Service != want {
			t.Errorf("%s leads to %s, not %s", text, r.Service, want)
		}
	}
	says(t, "shadow", CheckShadow(second), "--route-rm shop.example.com/api second")
}

func FuzzParseAddress(f *testing.F) {
	f.Add("https://shop.example.com:443/a/b?c#d")
	f.Fuzz(func(t *testing.T, text string) {
		if at, err := ParseAddress(text); err == nil && (at.Host == "" || at.Path != "" && at.Path[0] != '/') {
			t.Errorf("%q is %+v", text, at)
		}
	})
}

func TestCheckListener(t *testing.T) {
	for listens, want := range map[string]string{
		"[::]:8000": "", "127.0.0.1:8000": "listens only on 127.0.0.1:8000", "": "minictl service logs web",
		"0.0.0.0:80 [::]:80": "update --route-add a.com:80 web", "0.0.0.0:80 0.0.0.0:81": "it listens on 80 and 81",
	} {
		c := Container{Running: true}
		for l := range strings.FieldsSeq(listens) {
			c.Listens = append(c.Listens, netip.MustParseAddrPort(l))
		}
		says(t, listens, CheckListener(routed(t, "a.com:8000", "web"), c), want)
	}
}

func TestCheckCertificate(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		options    string
		life, left time.Duration
		want       string
	}{
		{"", 90 * day, 15 * day, ""},
		{"", 90 * day, 13 * day, "warning certificate-expires"},
		{"", 45 * day, 13 * day, ""},
		{"", 30 * day, 11 * day, ""},
		{"", 6 * day, 2 * day, ""},
		{"", 6 * day, day / 2, "warning certificate-expires"},
		{"", 90 * day, -day, "error certificate-expires"},
		{",cert=own", 30 * day, 11 * day, "secret update own FILE"},
		{",cert=own", 7 * day, 6 * day, "warning certificate-expires"},
	} {
		r := routed(t, "a.com:80"+c.options, "web")
		r.Certificate.NotBefore, r.Certificate.NotAfter = now.Add(c.left-c.life), now.Add(c.left)
		says(t, fmt.Sprint(c), CheckCertificate(r, now), c.want)
	}

	r := routed(t, "a.com:80", "web")
	r.Certificate.NotBefore, r.Certificate.NotAfter, r.Certificate.Error = now.Add(-4*day), now.Add(2*day), "the CA is down"
	says(t, "not renewed", CheckCertificate(r, now), "was not replaced: the CA is down")

	r.Certificate = &api.CertificateStatus{Error: "the CA refuses", Next: now}
	says(t, "none", CheckCertificate(r, now), "has no certificate: the CA refuses. The next attempt is on 2030-01-01")
	says(t, "no address", CheckACME(r, api.EdgeSettings{}), "--acme-email")
}

func TestCheckRecord(t *testing.T) {
	addr := netip.MustParseAddr
	host := func(name, a string) Proxy {
		return Proxy{Host: name, Addrs: []netip.Addr{addr(a)}, Heard: name != "down", Wanted: name != "out", Running: name != "taken", Routed: true}
	}
	site := Site{Name: "a.com", Route: routed(t, "a.com:80", "web"), Self: "self", Proxies: []Proxy{
		host("self", "10.0.0.1"), host("good", "10.0.0.2"), host("down", "10.0.0.3"), host("out", "10.0.0.4"), host("taken", "10.0.0.5"),
	}}

	ours := Record{Plain: Answered, Secure: Answered, Asked: true, Passed: true, Serial: "1"}
	cdn, half, other, silent := ours, ours, ours, Record{Plain: Silent, Secure: Silent}
	cdn.Serial, half.Secure, half.Serial, other.Passed, other.Serial = "2", Closed, "", false, "2"

	for _, c := range []struct {
		at     string
		record Record
		want   string
	}{
		{"10.0.0.2", ours, ""},
		{"10.0.0.2", half, "cannot connect to its port 443"},
		{"10.0.0.2", other, "error port-intercepted"},
		{"10.0.0.3", silent, "error host-down"},
		{"10.0.0.3", ours, ""},
		{"10.0.0.4", silent, "error host-opted-out"},
		{"10.0.0.5", other, ""}, // the host says why
		{"203.0.113.1", ours, ""},
		{"203.0.113.1", cdn, ""},
		{"203.0.113.1", half, "but not on port 443"},
		{"203.0.113.1", other, "error wrong-record"},
		{"203.0.113.1", silent, "warning wrong-record"},
		{"203.0.113.1", Record{Plain: Answered, Secure: Answered, Serial: "2"}, "--trusted-proxy-add"},
		{"10.0.0.9", silent, "error wrong-record"},
		{"2001:db8::1", Record{Plain: Unreachable, Secure: Unreachable}, "warning wrong-record The AAAA record"},
	} {
		c.record.Addr = addr(c.at)
		_, findings := site.CheckRecord(c.record)
		says(t, fmt.Sprint(c.record), findings, c.want)
	}
}

func TestCheckProxy(t *testing.T) {
	closed := func(port uint16) Refusal { return Refusal{Firewall: "ufw", Port: Port{"tcp", port}} }
	p := Proxy{Wanted: true, Running: true, Refusals: []Refusal{closed(80), closed(443), closed(22)}}.FromWorker()
	says(t, "ufw", p.Check(), "ufw closes TCP port 80 and TCP port 443.")
	if cure := p.Check()[0].Cure; cure != "ufw allow 80/tcp && ufw allow 443/tcp" {
		t.Error(cure)
	}

	r := routed(t, "a.com:80", "web")
	says(t, "taken", Proxy{Wanted: true, Error: "nginx has port 80"}.Check(), "443: nginx has port 80.")
	says(t, "opted out", Proxy{}.Check(), "")
	says(t, "all opted out", CheckAnyProxy([]Proxy{{Heard: true}}), "no-proxy")
	says(t, "current", Proxy{Running: true, Routed: true, Serial: "1"}.CheckTable(r), "")
	says(t, "stale", Proxy{Running: true, Routed: true, Serial: "0"}.CheckTable(r), "lacks the cluster's certificate")
}
