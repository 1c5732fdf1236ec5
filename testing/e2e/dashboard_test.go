package e2e

import (
	"regexp"
	"testing"

	"github.com/minictl/minictl/testing/browser"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// The dashboard reaches the start of a long log, and tells when its daemon is gone.
func TestDashboardInABrowser(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    command: sh -c 'for i in 0 1 2 3 4 5; do seq -w $${i}000 $${i}499; sleep 0.1; done; echo last; sleep 3600'
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 100ms}}
`)
	p.run(h, 0, "minictl deploy")

	dashboard := h.Start(built(t, "minictl"), "dashboard", "--no-open")
	var address string
	l.Eventually(patient, func() error {
		if address = regexp.MustCompile(`http://\S+/\w+/`).FindString(dashboard.Output()); address == "" {
			return errf("no address: %s", dashboard.Output())
		}
		return nil
	})
	chromium, screen := browser.StartIn(t, h.Do), browser.Screen{Width: 1280, Height: 900}
	page := chromium.Open(t, address+"?service=shop_web", screen)
	awaitText := func(pattern string) {
		t.Helper()
		l.Eventually(patient, func() error {
			var text string
			if page.Eval(`document.body?.innerText ?? ""`, &text); !regexp.MustCompile(pattern).MatchString(text) {
				return errf("the page does not match %s:\n%.1500s", pattern, text)
			}
			return nil
		})
	}

	awaitText(`(?s)until now\. There are earlier ones.* last`)
	page.Eval(`document.getElementById("earlier-lines").click()`, nil)
	awaitText(`\d+ lines to .*\n+.* 1@host1 0000\n`)
	page.Eval(`search.value = "nowhere"; search.dispatchEvent(new Event("change"))`, nil)
	awaitText(`No matching lines from .* until now`)

	page = chromium.Open(t, address, screen)
	awaitText(`Backups\n+None are set up`)
	h.StopDaemon()
	awaitText(`No answer: this is the state of`)
}
