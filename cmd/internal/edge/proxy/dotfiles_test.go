package proxy

import (
	"net/http"
	"net/netip"
	"path"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

var dotfileSpellings = strings.Fields(`/.env /.env.local /.env.production?x /.env-old /.env~ /.envrc /.ENV /%2eenv /%2E%65nv /%252eenv
	//.env /./.env /x/../.env /x/%2e%2e/.env /x/..;/.env /;x/.env /.env;x /.env. /.env%20 /.env%00.png /%2F.env /\.env /x%2F..%2F.env
	/.git /.git/ /.git/config /.GIT/HEAD /.git%2Fconfig /x/../.git/config`)

func TestDotfiles(t *testing.T) {
	r := newRig(t, tableWithRoutes(newApp(t, mirror("a")).addr,
		wire.Route{Host: site}, wire.Route{Host: "open.test", Dotfiles: true},
		wire.Route{Host: "paths.test", Path: "/app"}, wire.Route{Host: "paths.test", Path: "/files", Strip: true},
		wire.Route{Host: "paths.test", Path: "/.git"}))

	for _, target := range dotfileSpellings {
		r.get(site, target).want(t, http.StatusNotFound)
		r.get("open.test", target).want(t, http.StatusOK)
		for _, prefix := range []string{"/app", "//files"} {
			if got := r.get("paths.test", prefix+target); got.status != http.StatusNotFound && got.status != http.StatusBadRequest {
				t.Errorf("%s%s: %d", prefix, target, got.status)
			}
		}
	}

	for _, target := range strings.Fields(`/env /.envelope /.gitignore /.well-known/x /ann/shop.git/info/refs /raw/main/.env /a%20b/.git/x /x/../y`) {
		r.get(site, target).want(t, http.StatusOK)
	}
	r.get("paths.test", "/.git/config").want(t, http.StatusOK)
}

// FuzzDotfiles plays a server of static files. It must not arrive at a secret file.
func FuzzDotfiles(f *testing.F) {
	for _, target := range dotfileSpellings {
		f.Add(target)
	}
	root := newTable(tableWithRoutes(netip.AddrPort{}, wire.Route{Host: site}), &table{}, nil, nil).routes[site]
	f.Fuzz(func(t *testing.T, target string) {
		target = escape("/"+target, pathBytes)
		file := strings.ToLower(path.Clean(unescape(target)))
		if (file == "/.env" || strings.HasPrefix(file, "/.git/")) && !root.hides(target) {
			t.Fatalf("%q is forwarded, and may be read as %q", target, file)
		}
	})
}
