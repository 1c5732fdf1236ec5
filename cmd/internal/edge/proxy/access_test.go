package proxy

import (
	"encoding/base64"
	"net/http"
	"net/netip"
	"path"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

var annsLogin = "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte("ann:sésame:1"))

// tableWithRoutes leads plain routes to one upstream. The secret "team" has annsLogin.
func tableWithRoutes(upstream netip.AddrPort, routes ...wire.Route) wire.Table {
	table := tableOf(upstream)
	table.Passwords = map[string]wire.Users{"team": {"ann": "{SHA}P8sXUw+lKBR1Z3YIEPcnJ0aPOJs="}}
	table.Routes = nil
	for _, r := range routes {
		r.Plain = true
		r.Service = "id"
		r.Port = upstream.Port()
		table.Routes = append(table.Routes, r)
	}
	return table
}

func TestAuth(t *testing.T) {
	a := newApp(t, mirror("a"))
	route := wire.Route{Host: site, Auth: "team", ACME: true, Headers: "Cache-Control:public, max-age=60\n"}
	table := tableWithRoutes(a.addr, route, wire.Route{Host: "lost.test", Auth: "lost"}, wire.Route{Host: "old.test", Auth: "team", Redirect: site})
	table.Thumbprint = "thumb"
	r := newRig(t, table)

	refusal := r.get(site, "/").want(t, http.StatusUnauthorized).header
	if !strings.HasPrefix(refusal.Get("WWW-Authenticate"), "Basic ") || refusal.Get("Cache-Control") != "no-store" {
		t.Error(refusal)
	}
	for _, header := range []string{"Authorization: Basic YW5uOg==", "Authorization: Basic Og==", "Connection: upgrade\r\nUpgrade: websocket"} {
		r.get(site, "/", header).want(t, http.StatusUnauthorized)
	}
	r.get("old.test", "/").want(t, http.StatusUnauthorized)
	r.get("lost.test", "/", annsLogin).want(t, http.StatusServiceUnavailable)
	r.get(site, "/.well-known/acme-challenge/../../x").want(t, http.StatusUnauthorized)
	if _, accepted := a.conns(); accepted > 0 {
		t.Fatal("a refused request has reached the upstream")
	}
	for _, counts := range r.Counts() {
		if isCounted := len(counts.Recent) > 0; isCounted != (counts.Route == "lost.test") {
			t.Errorf("the traffic of %s: %v", counts.Route, counts.Recent)
		}
	}

	r.get(site, "/.well-known/minictl/health").want(t, http.StatusOK)
	token := strings.Repeat("a", 43)
	if got := r.get(site, "/.well-known/acme-challenge/"+token); got.body != token+".thumb" {
		t.Errorf("a challenge gets %v", got)
	}

	got := r.get(site, "/", annsLogin, "X-Forwarded-User: root", "Connection: X-Forwarded-User")
	sent := got.seen(t).Header
	if sent.Get("X-Forwarded-User") != "ann" || sent["Authorization"] != nil || got.header.Get("Cache-Control") != "private, max-age=60" {
		t.Error(sent, got.header)
	}

	table = tableWithRoutes(a.addr, route)
	table.Routes[0].Plain = false
	r.Set(table)
	r.get(site, "/").want(t, http.StatusPermanentRedirect)
	resultOf(r.client(2).Get("https://"+site)).want(t, http.StatusUnauthorized)
}

func TestAllow(t *testing.T) {
	table := tableWithRoutes(newApp(t, mirror("a")).addr,
		wire.Route{Host: site, Allow: "203.0.113.0/24 2001:db8::/32", Auth: "team"},
		wire.Route{Host: "near.test", Allow: "127.0.0.0/8"}, wire.Route{Host: "damaged.test", Allow: "nonsense"})
	r := newRig(t, table)
	r.get("near.test", "/").want(t, http.StatusOK)
	r.get("damaged.test", "/").want(t, http.StatusForbidden)
	r.get(site, "/", annsLogin, "X-Forwarded-For: 203.0.113.7").want(t, http.StatusForbidden)

	table.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	r.Set(table)
	r.get(site, "/", annsLogin, "X-Forwarded-For: 2001:db8::7").want(t, http.StatusOK)
	r.get(site, "/", "X-Forwarded-For: 203.0.113.7").want(t, http.StatusUnauthorized)
	r.get(site, "/", annsLogin, "X-Forwarded-For: 203.0.113.7, 192.0.2.1").want(t, http.StatusForbidden)
}

func TestAllowPrivate(t *testing.T) {
	table := tableWithRoutes(newApp(t, mirror("a")).addr, wire.Route{Host: site, Allow: "private 198.51.100.0/24"})
	r := newRig(t, table)
	r.get(site, "/").want(t, http.StatusOK)
	r.get(site, "/", "X-Forwarded-For: 10.0.0.7").want(t, http.StatusOK)
	for _, header := range []string{"X-Forwarded-For: 10.0.0.7, 203.0.113.7", "X-Real-Ip: 203.0.113.7", "X-Forwarded-For: 198.51.100.1"} {
		r.get(site, "/", header).want(t, http.StatusForbidden)
	}

	table.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("192.0.2.1/32")}
	r.Set(table)
	for chain, want := range map[string]int{
		"100.64.0.7": http.StatusOK, "fd00::7, 192.0.2.1": http.StatusOK, "198.51.100.1": http.StatusOK,
		"203.0.113.7": http.StatusForbidden, "10.0.0.7, 203.0.113.7": http.StatusForbidden, "203.0.113.7, 10.0.0.7": http.StatusForbidden,
		"192.0.2.1": http.StatusForbidden, "unknown": http.StatusForbidden,
	} {
		if got := r.get(site, "/", "X-Forwarded-For: "+chain); got.status != want {
			t.Errorf("for %s: %d", chain, got.status)
		}
	}
	r.raw("PROXY TCP4 203.0.113.7 10.0.0.1 5000 80\r\nGET / HTTP/1.1\r\nHost: "+site+"\r\n\r\n").want(t, http.StatusForbidden)
}

var restrictedPaths = []wire.Route{
	{Host: site}, {Host: site, Path: "/admin", Auth: "team"}, {Host: site, Path: "/admin/hook"}, {Host: site, Path: "/v1", Strip: true},
	{Host: "*.open.test"}, {Host: "a.open.test", Path: "/admin", Auth: "team"},
	{Host: "a.closed.test"}, {Host: "*.closed.test", Path: "/admin", Auth: "team"},
}

var adminSpellings = strings.Fields(`/admin /admin/ /ADMIN /Admin/x //admin /%61dmin /%41dmin /%2561dmin /%2Fadmin /admin%2Fx /admin%252Fx/%25
	/./admin /x/../admin /x/%2e%2e/admin /x/%252e%252e/admin /x/..;/admin /;/admin /admin;x /ADMIN;x/y /\admin /Admin\x /admin%5Cx
	/admin. /admin.json /Admin%2Ephp/x /admin%20 /ad%09min /admin%00.png /admin%3Fx /admin#x /adm%C4%B1n /%252525252561dmin
	/;%2Fx/admin /;\x/admin /%3B%252Fx/admin //x/admin /\x/admin
	/admin/hook/../x /admin/hook/%252e%252e/x /admin/hook/..%20/x /admin/HOOK /admin/hooks`)

func TestEverySpellingOfARestrictedPath(t *testing.T) {
	r := newRig(t, tableWithRoutes(newApp(t, mirror("a")).addr, restrictedPaths...))
	for _, c := range []struct{ host, prefix string }{{site, ""}, {site, "/v1"}, {"A.open.test.:80", ""}, {"a.closed.test", ""}} {
		for _, target := range adminSpellings {
			if got := r.get(c.host, c.prefix+target); got.status != http.StatusUnauthorized && got.status != http.StatusBadRequest {
				t.Errorf("%s%s%s: %d", c.host, c.prefix, target, got.status)
			}
		}
		for _, target := range []string{"/", "/administrator", "/x/admin", "/a%2Fb/100%25", "/.well-known/x"} {
			if got := r.get(c.host, c.prefix+target, "X_Original_URL: /admin").want(t, http.StatusOK); strings.Contains(got.body, `["/admin"]`) {
				t.Error(got.body)
			}
		}
		r.get(c.host, c.prefix+"/ADMIN", annsLogin).want(t, http.StatusOK)
	}
	r.get(site, "/admin/hook/x").want(t, http.StatusOK)
}

// FuzzRestrictedPath plays applications that normalize a path in any order. None may arrive at /admin unchecked.
func FuzzRestrictedPath(f *testing.F) {
	steps := []func(string) string{
		unescape, path.Clean, strings.ToLower, strings.TrimSpace,
		func(p string) string { return strings.ReplaceAll(p, `\`, "/") },
		func(p string) string {
			segments := strings.Split(p, "/")
			for i := range segments {
				segments[i], _, _ = strings.Cut(segments[i], ";")
			}
			return strings.Join(segments, "/")
		},
	}
	for _, target := range adminSpellings {
		f.Add(target, []byte{5, 0, 5, 4, 1, 2})
	}

	routes := newTable(tableWithRoutes(netip.AddrPort{}, restrictedPaths...), &table{}, nil, nil).routesFor("a.closed.test")
	f.Fuzz(func(t *testing.T, target string, order []byte) {
		matched, sent, _ := matchRoute(routes, target)
		if restrictions, err := restrictionsFor(matched, routes, target, sent); err != nil || len(restrictions) > 0 {
			return
		}
		for _, i := range order {
			if sent = steps[int(i)%len(steps)](sent); strings.HasPrefix(sent+"/", "/admin/") {
				t.Fatalf("%q is open, and may be read as %q", target, sent)
			}
		}
	})
}

func TestOpenRouteGetsNoLogin(t *testing.T) {
	table := tableWithRoutes(newApp(t, mirror("a")).addr, restrictedPaths...)
	table.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	r := newRig(t, table)
	r.get(site, "/admin", annsLogin).want(t, http.StatusOK)

	if h := r.get(site, "/", annsLogin, "X-Forwarded-User: root").seen(t).Header; h["Authorization"] != nil || h["X-Forwarded-User"] != nil {
		t.Error(h)
	}
	if h := r.get(site, "/", "Authorization: Basic YW5uOg==").seen(t).Header; h["Authorization"] == nil {
		t.Error("the application's own password is dropped")
	}
}
