package routing

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func service(name, routes string, ports ...swarm.PortConfig) swarm.ServiceSpec {
	return swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: name, Labels: map[string]string{api.LabelRoutes: routes}},
		EndpointSpec: &swarm.EndpointSpec{Ports: ports},
	}
}

func TestNobodyIsAdvisedToTakeAnotherStacksRoute(t *testing.T) {
	old, now := service("shop_web", "a.com:80"), service("store_web", "a.com:80")
	old.Labels[api.LabelStack], now.Labels[api.LabelStack] = "shop", "store"
	text := Conflicts(now, []swarm.ServiceSpec{old})[0].Text
	if !strings.Contains(text, "of stack shop") || strings.Contains(text, "--route-rm") {
		t.Error(text)
	}
}

func TestConflictsAndTheWayOut(t *testing.T) {
	for _, c := range []struct{ old, now, text, kept string }{
		{"a.com:80", "a.com/api:80 www.a.com,redirect=a.com http://*.a.com:80", "", "a.com:80"},
		{"a.com:80 b.com:80", "A.com.:81", "already in use by service old", "b.com:80"},
		{"http://a.com:80", "a.com:80", "--route-rm a.com old", ""},
		{"a.com:80,cert=one", "a.com/api:80,cert=two", "has one certificate", "a.com:80,cert=two"},
		{"a.com:80", "a.com/api:80,issuer=cluster", "has one certificate", "a.com:80,issuer=cluster"},
		{"a.com:80", "http://a.com/api:80", "http:// in both", "http://a.com:80"},
		{"a.com,redirect=b.com c.com:80", "b.com,redirect=a.com", "never reach a replica", "c.com:80"},
		{"a.com/x,redirect=b.com", "b.com,redirect=a.com", "never reach a replica", ""},
		{"http://*.a.com,redirect=b.com", "b.com,redirect=www.a.com", "never reach a replica", ""},
		{"http://*.a.com,redirect=b.com www.a.com/x:80", "b.com,redirect=www.a.com", "never reach a replica", "www.a.com/x:80"},
		{"a.com/x,redirect=b.com a.com:80", "b.com/y,redirect=a.com", "", "a.com/x,redirect=b.com a.com:80"},
	} {
		old, now := service("old", c.old), service("new", c.now)
		got := Conflicts(now, []swarm.ServiceSpec{old})
		if c.text == "" && got != nil || c.text != "" && (len(got) != 1 || got[0].Other != "old" || !strings.Contains(got[0].Text, c.text)) {
			t.Errorf("%s beside %s: %v", c.now, c.old, got)
		}

		kept := RoutesKept(old, now)
		if api.RoutesLabel(kept) != c.kept || Conflicts(now, []swarm.ServiceSpec{With(old, kept)}) != nil {
			t.Errorf("%s keeps %v beside %s", c.old, kept, c.now)
		}
	}

	for _, routes := range []string{"a.com:80 http://a.com/x:80", "a.com,redirect=b.com b.com,redirect=a.com", "http://*.a.com,redirect=x.a.com"} {
		if got := Conflicts(service("web", routes), nil); len(got) != 1 || got[0].Other != "web" {
			t.Errorf("%s: %v", routes, got)
		}
	}
}

func TestPortsBesideRoutes(t *testing.T) {
	web := service("web", "a.com:80")
	for port, refused := range map[swarm.PortConfig]bool{
		{PublishedPort: 80}: true, {PublishedPort: 443, Protocol: "tcp", PublishMode: "ingress"}: true,
		{PublishedPort: 443, Protocol: "udp"}: false, {PublishedPort: 80, PublishMode: "host"}: false, {PublishedPort: 8080, TargetPort: 80}: false,
	} {
		caddy := service("caddy", "", port)
		for _, got := range [][]Conflict{
			Conflicts(web, []swarm.ServiceSpec{caddy}), Conflicts(caddy, []swarm.ServiceSpec{web}), Conflicts(service("both", "a.com:80", port), nil),
		} {
			if (len(got) == 1) != refused {
				t.Errorf("%+v: %v", port, got)
			}
		}
		if (RoutesKept(web, caddy) == nil) != refused {
			t.Errorf("%+v leaves %v", port, RoutesKept(web, caddy))
		}
	}
}

func FuzzParseProxy(f *testing.F) {
	for text, want := range map[string]string{
		" 192.0.2.7": "192.0.2.7/32", "10.1.2.3/8": "10.0.0.0/8", "2001:DB8::1": "2001:db8::1/128", "::ffff:192.0.2.7": "192.0.2.7/32",
		"": "", "cloudflare": "", "10.0.0.0/33": "", "fe80::1%eth0": "", "192.0.2.7:80": "",
	} {
		if got, _ := ParseProxy(text); got != want {
			f.Errorf("%q is %q", text, got)
		}
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		if first, err := ParseProxy(text); err == nil {
			if again, err := ParseProxy(first); again != first {
				t.Fatalf("%q is %q, and then %q: %v", text, first, again, err)
			}
		}
	})
}

func FuzzRead(f *testing.F) {
	f.Add("a.com/api:80, ", "strip b.com,redirect=a.com", "c.com:80")
	f.Fuzz(func(t *testing.T, first, second, label string) {
		if routes, err := Read([]any{first, second}, label); err == nil {
			if again, err := Read(api.RoutesLabel(routes), ""); err != nil || api.RoutesLabel(again) != api.RoutesLabel(routes) {
				t.Fatalf("%v becomes %v: %v", routes, again, err)
			}
		}
	})
}

// No text in the long form may separate a route from its restriction.
func FuzzLongForm(f *testing.F) {
	f.Add("a.com/x", "80", "X-A", "b, c%")
	f.Fuzz(func(t *testing.T, name, port, header, value string) {
		routes, err := Read(map[string]any{"name": name, "port": port, "auth": "team", "header": map[string]any{header: value}}, "")
		if err == nil && (len(routes) != 1 || routes[0].Auth != "team" || strings.Count(routes[0].Headers, "\n") != 1) {
			t.Fatal(routes)
		}
	})
}

func TestExposures(t *testing.T) {
	for routes, want := range map[string]int{
		"a.com:80 a.com/admin:80,auth=t":                0,
		"a.com:80,auth=t a.com/hook:80":                 0,
		"a.com:80,auth=t b.com:81 c.com,redirect=a.com": 0,
		"x.a.com:80 *.a.com/admin:80,auth=t":            0,
		"a.com/pub:80,strip a.com/admin:80,auth=t":      0,
		"wiki.internal:90 a.com:90":                     0,
		"a.com:90,auth=t":                               1,
		"www.a.com:80 a.com/admin:80,auth=t":            1,
		"*.a.com:80 x.a.com:80,allow=::1":               1,
		"a.com:80 a.com/admin:80,strip,auth=t":          1,
		"a.com:80,auth=t a.com/pub:80,strip":            0,
		"a.com:80,auth=t a.com/pub:80,strip,auth=off":   1,
	} {
		if got := Exposures(service("web", routes, swarm.PortConfig{TargetPort: 90})); len(got) != want {
			t.Errorf("%s: %q", routes, got)
		}
	}
}

func TestExposureOnOneAddress(t *testing.T) {
	for address, want := range map[string]int{"127.0.0.1": 0, "192.0.2.1": 1} {
		spec := service("web", "a.com:80,auth=t")
		options := `{"HostConfig": {"PortBindings": {"80/tcp": [{"HostIp": "` + address + `", "HostPort": "8000"}]}}}`
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelRunOptions: options}}
		if got := Exposures(spec); len(got) != want {
			t.Errorf("%s: %q", address, got)
		}
	}
}

func TestLiftedRestrictions(t *testing.T) {
	before := service("web", "x.a.com/admin:80,auth=t,allow=::1")
	for after, want := range map[string]int{"": 0, "b.com:80": 0, "x.a.com:80": 2, "*.a.com:80": 2, "x.a.com/admin:80,auth=u": 1} {
		if got := LiftedRestrictions(before, service("web", after)); len(got) != want {
			t.Errorf("%s: %q", after, got)
		}
	}
}

func TestLiftedInheritedRestrictions(t *testing.T) {
	site, below := service("web", "a.com:80,auth=t"), service("api", "a.com/api:80")
	if got := LiftedRestrictions(site, service("web", ""), below); len(got) != 1 || !strings.Contains(got[0], "a.com/api no longer") {
		t.Errorf("without the site: %q", got)
	}
	if got := LiftedRestrictions(service("api", "a.com/api:80,auth=t"), below, site); len(got) != 0 {
		t.Errorf("with the site's password: %q", got)
	}
}

func TestAccess(t *testing.T) {
	sites := SitesOf(
		service("web", "a.com:80,auth=team,allow=::1 *.b.com:80,auth=all www.b.com:80 c.com/admin:80,auth=root"),
		service("api", "a.com/api:80 a.com/api/v1/x:80 a.com/own:80,auth=own a.com/own/x:80 a.com/hook:80,auth=off,allow=off "+
			"a.com/hook/x:80 x.b.com/api:80 www.b.com/api:80 c.com/administrator:80 www.a.com/api:80"),
	)
	inherited := api.RouteAccess{Auth: "team", AuthFrom: "a.com", Allow: "::1/128", AllowFrom: "a.com"}
	for name, want := range map[string]api.RouteAccess{
		"a.com":               {Auth: "team", Allow: "::1/128"},
		"a.com/api":           inherited,
		"a.com/api/v1/x":      inherited,
		"a.com/own":           {Auth: "own", Allow: "::1/128", AllowFrom: "a.com"},
		"a.com/own/x":         {Auth: "own", AuthFrom: "a.com/own", Allow: "::1/128", AllowFrom: "a.com"},
		"a.com/hook":          {},
		"a.com/hook/x":        {},
		"x.b.com/api":         {Auth: "all", AuthFrom: "*.b.com"},
		"www.b.com":           {},
		"www.b.com/api":       {},
		"c.com/administrator": {},
		"www.a.com/api":       {},
	} {
		if route, exists := sites[name]; !exists || sites.Access(route) != want {
			t.Errorf("%s: %+v, want %+v", name, sites.Access(route), want)
		}
	}
}

func TestAccessOfPrivateNames(t *testing.T) {
	byName := api.RouteAccess{Allow: api.AllowPrivate, ByName: true}
	for routes, want := range map[string]api.RouteAccess{ // of the first route
		"wiki.internal:80":               byName,
		"http://wiki/api:80":             byName,
		"*.apps.lan:80,issuer=acme":      byName,
		"100.64.0.7:80":                  byName,
		"[fd00::1]/a:80 [fd00::1]:80":    byName,
		"203.0.113.7:80":                 {},
		"[2001:db8::1]:80":               {},
		"internal.com:80,issuer=cluster": {},
		"a.com:80,allow=private":         {Allow: api.AllowPrivate},
		"wiki:80,auth=t":                 {Auth: "t", Allow: api.AllowPrivate, ByName: true},
		"wiki:80,allow=off":              {},
		"wiki/api:80 wiki:80,allow=off":  {},
		"wiki/a:80 wiki:80,allow=::1":    {Allow: "::1/128", AllowFrom: "wiki"},
	} {
		spec := service("web", routes)
		if got := SitesOf(spec).Access(Of(spec)[0]); got != want {
			t.Errorf("%s: %+v, want %+v", routes, got, want)
		}
	}
}

func TestTakenPortIsExplainedOnce(t *testing.T) {
	others := []swarm.ServiceSpec{service("a", "a.com:8"), service("b", "b.com:8")}
	spec := service("app", "", swarm.PortConfig{PublishedPort: 80, TargetPort: 3000})
	if got := Conflicts(spec, others); len(got) != 1 || !strings.HasSuffix(got[0].Text, "x-routes: [app.example.com:3000]") {
		t.Errorf("got %v", got)
	}
}
