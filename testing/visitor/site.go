package visitor

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/minictl/minictl/testing/lab"
)

// Site names the routed service, and SiteRoute is its route.
const (
	Site      = "site"
	SiteRoute = "http://" + siteDomain + ":8000"
)

const (
	siteDomain = "site.test"
	brokenFile = "/dev/shm/broken"
)

// SiteScript runs the site in any image that has busybox. The site answers 500 after BreakSite, and while the command in
// $NEEDS fails.
const SiteScript = `mkdir -p /tmp/www/cgi-bin && cd /tmp/www && cat >cgi-bin/index.cgi <<'END'
#!/bin/sh
[ ! -e ` + brokenFile + ` ] && $NEEDS </dev/null >&2 || printf 'Status: 500 Broken\r\n'
printf 'Content-Type: text/plain\r\n\r\nhello'
END
chmod +x cgi-bin/index.cgi && exec httpd -f -p 8000`

// CreateSite creates the site as a service of one replica, without a health check. The site has no data, so a tmpfs takes the place of
// the volume that PostgreSQL's image declares.
func CreateSite(manager *lab.Host, image string) {
	manager.MustMinictl("service", "create", "--name", Site, "--route", SiteRoute, "--container-label", Site, "--stop-signal", "KILL",
		"--mount", "type=tmpfs,target=/var/lib/postgresql", "--no-resolve-image", "--entrypoint", "sh", image, "-c", SiteScript)
}

func getSite(ctx context.Context, outside, via *lab.Host) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+via.Addr().String()+"/", nil)
	if err != nil {
		return err
	}
	req.Host = siteDomain

	client := http.Client{Transport: &http.Transport{DialContext: outside.Dial}, Timeout: visitTimeout}
	defer client.CloseIdleConnections()
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("get %s via %s: %s", siteDomain, via.Name(), resp.Status)
	}
	return nil
}

// CheckSite visits the site through every host.
func (v *Visitor) CheckSite(ctx context.Context) error {
	for _, h := range v.cfg.Hosts {
		if err := getSite(ctx, v.cfg.Outside, h); err != nil {
			return err
		}
	}
	return nil
}

// BreakSite lets the site answer 500 for as long as Endure needs, and returns the verdict.
func (v *Visitor) BreakSite(ctx context.Context) error {
	defer v.onReplicas("rm -f /proc/$0/root" + brokenFile)
	return v.Endure(ctx, func() { v.onReplicas("touch /proc/$0/root" + brokenFile) })
}

// FreezeSite is like BreakSite, but stops the server's process: it takes connections and answers none.
func (v *Visitor) FreezeSite(ctx context.Context) error {
	defer v.onReplicas("kill -CONT $0")
	return v.Endure(ctx, func() { v.onReplicas("kill -STOP $0") })
}

// onReplicas runs a script on the host of each container with the label Site, behind the daemon's back. $0 is the container's pid.
func (v *Visitor) onReplicas(script string) {
	for _, h := range v.cfg.Hosts {
		for id := range strings.FieldsSeq(h.MustMinictl("ps", "-q", "--filter", "label="+Site)) {
			if pid := strings.TrimSpace(h.MustMinictl("inspect", "-f", "{{.State.Pid}}", id)); pid != "0" {
				h.MustRun("sh", "-c", script, pid)
			}
		}
	}
}
