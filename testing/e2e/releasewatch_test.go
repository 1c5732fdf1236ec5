package e2e

import (
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestReleaseIsWatched updates a server and a worker whose replicas start together, and then has each crash while it is watched.
func TestReleaseIsWatched(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h1, _ := pair(t, lab.New(t))
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    command: [sh, -c, "${WEB}"]
    init: true
    restart: always
    scale: 3
    healthcheck: {test: pidof httpd, interval: 200ms, start_period: 10m}
  worker:
    image: busybox
    command: [sh, -c, "${WORKER}"]
    init: true
    restart: always
    scale: 3
`)
	deploy := func(code int, web, worker string) string {
		t.Helper()
		p.write(".env", "WEB='"+web+"'\nWORKER='"+worker+"'\n")
		return p.run(h1, code, "minictl deploy --timeout 3m")
	}
	const server = "exec httpd -f -p 81"

	deploy(0, "exec httpd -f", "exec sleep 1d")
	wantMatch(t, "an update", deploy(0, server, "exec sleep 2d"), `(?s)Visitors get the new version.*shop is deployed`)
	wantMatch(t, "a server's crash", deploy(1, "httpd; sleep 2; exit 3", "exec sleep 2d"), `(?s)shop_web has failed.*was rolled back`)
	wantMatch(t, "a worker's crash", deploy(1, server, "sleep 2; exit 3"), `(?s)shop_worker has failed.*was rolled back`)
}
