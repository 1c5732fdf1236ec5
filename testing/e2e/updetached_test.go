package e2e

import (
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestSiteWithoutRestartStaysUp has a compose file that sets no restart policy meet a power cut, and a release that crashes once it is ready.
func TestSiteWithoutRestartStaysUp(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    command: sh -c 'echo started; [ "$$V" = bad ] || exec httpd -f; timeout 2 httpd -f; exit 3'
    environment: [V]
    init: true
    ports: ["8080:80"]
    deploy: {rollback_config: {monitor: 100ms}}
`)
	p.run(h, 0, "V=1 minictl compose up -d")
	id := h.MustMinictl("ps", "-q")

	h.Halt()
	h.Boot()
	h.Daemon()
	awaitPrinted(l, h, "service logs --raw shop_web", `^started\nstarted\n$`)
	awaitPrinted(l, h, "service ls", " 1/1 ")

	wantMatch(t, "up -d", p.run(h, 1, "V=bad minictl compose up -d 2>&1"), `The stack was rolled back`)
	awaitPrinted(l, h, "ps -q", "^"+id+"$")
}
