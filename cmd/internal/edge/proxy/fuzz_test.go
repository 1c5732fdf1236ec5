package proxy

import (
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

func FuzzName(f *testing.F) {
	for _, host := range []string{"Shop.test.:443", "[2001:DB8::1]:80", "[::1", "*.test", "a..b", "192.0.2.1:", "[fe80::1%a]", "."} {
		f.Add(host)
	}
	f.Fuzz(func(t *testing.T, host string) {
		name := normalizeHost(host)
		if name == "" {
			return
		}
		if u, err := url.Parse("https://" + urlHost(name) + "/"); err != nil || u.Hostname() != name || normalizeHost(urlHost(name)) != name {
			t.Errorf("%q is %q, which is no URL's host: %v", host, name, err)
		}
	})
}

// FuzzPath holds that an application, however it reads a path, finds it in the route that has sent it.
func FuzzPath(f *testing.F) {
	for _, target := range []string{"/a/b/c", "/a/../s", "/%61/%2e%2e/x", "//a;x/b", `/a\b`, "/s/%2F?q=é", "/a/%25%32%46", "/a/b%00", "/s#"} {
		f.Add(target)
	}
	routes := newTable(wire.Table{Routes: []wire.Route{
		{Host: site}, {Host: site, Path: "/a"}, {Host: site, Path: "/a/b"}, {Host: site, Path: "/s", Strip: true},
	}}, &table{}, nil, nil).routesFor(site)
	owner := func(p string) string {
		for _, r := range routes {
			if strings.HasPrefix(p+"/", r.Path+"/") {
				return r.Path
			}
		}
		return "none"
	}

	f.Fuzz(func(t *testing.T, target string) {
		u, err := url.ParseRequestURI(target)
		if err != nil || !strings.HasPrefix(escapedPath(u), "/") {
			return
		}
		r, sent, err := matchRoute(routes, escapedPath(u))
		if err != nil {
			return
		}

		if out := (&url.URL{Path: unescape(sent), RawPath: sent}); out.RequestURI() != sent || sent[0] != '/' {
			t.Fatalf("%q is sent as %q, not as %q", target, out.RequestURI(), sent)
		}
		if r.Strip {
			sent = r.Path + sent
		}

		segments := strings.Split(unescape(sent), "/")
		for i := range segments {
			segments[i], _, _ = strings.Cut(segments[i], ";")
		}
		for _, read := range []string{sent, unescape(sent), strings.ReplaceAll(unescape(sent), `\`, "/"), strings.Join(segments, "/")} {
			if got := owner(path.Clean(read)); got != r.Path {
				t.Errorf("%q goes to %q, and %q belongs to %q", target, r.Path, read, got)
			}
		}
	})
}

func FuzzOrigin(f *testing.F) {
	f.Add("192.0.2.1, 10.0.0.2:80", "HTTPS, http", `for=x;proto="https"`)
	f.Add("[::ffff:10.0.0.1]:1,fe80::1%a,", "", "proto=")
	tab := &table{Table: wire.Table{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}}
	stranger, front := netip.MustParseAddr("203.0.113.1"), netip.MustParseAddr("10.0.0.1")

	f.Fuzz(func(t *testing.T, chain, proto, forwarded string) {
		r := &http.Request{Header: http.Header{"X-Forwarded-For": {chain}, "X-Forwarded-Proto": {proto}, "Forwarded": {forwarded}}}
		out := r.Header.Clone()
		tab.originOf(r, stranger).setForwardedHeaders(out, r)
		if out.Get("X-Forwarded-For") != stranger.String() || out.Get("X-Forwarded-Proto") != "http" || out["Forwarded"] != nil {
			t.Errorf("a stranger is believed: %v", out)
		}

		if got := tab.originOf(r, front).client; !got.IsValid() {
			t.Errorf("%q leaves no client", chain)
		}
		r.Header.Set("X-Forwarded-For", chain+", "+stranger.String())
		if got := tab.originOf(r, front).client; got != stranger {
			t.Errorf("a stranger behind a trusted proxy passes for %s", got)
		}
	})
}
