package e2e

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/pebble"
	"github.com/minictl/minictl/testing/tier"
)

// statusServer returns a shell script that serves port 8000. Its front page has the status that a command prints.
func statusServer(command string) string {
	return `mkdir -p cgi-bin; printf '#!/bin/sh\necho HTTP/1.0 $(` + command + `) X; echo\n' > cgi-bin/index.cgi; ` +
		`chmod +x cgi-bin/index.cgi; exec httpd -f -p 8000`
}

func frontPageStatus(h *lab.Host) string {
	return h.MustRun("curl", "-s", "-m", "30", "-o", "/dev/null", "-w", "%{http_code}", "--connect-to", "::127.0.0.1:", shopName)
}

// statusProject returns a compose file whose site has the status in web's variable, or else the status that db holds.
func statusProject(webStatus, dbStatus string) string {
	const common = `image: busybox, init: true, restart: always, deploy: {update_config: {monitor: 500ms}, rollback_config: {monitor: 500ms}}`
	return `services:
  db: {` + common + `, command: "sh -c 'echo ` + dbStatus + ` > index.html; exec httpd -f'"}
  web: {` + common + `, command: sh /serve, volumes: ["./serve:/serve:ro"], environment: [STATUS=` + webStatus + `],
    x-routes: ["http://` + shopName + `:8000"], ports: ["8080:8000"]}
`
}

// TestDeployPrintsWhatVisitorsGet deploys a site that is broken from the start, and then its fix.
func TestDeployPrintsWhatVisitorsGet(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "shop")
	p.write("serve", statusServer("echo $STATUS"))

	const onLoopback = `  next: {image: busybox, init: true, ports: ["8090:8000"], command: "httpd -f -p 127.0.0.1:8000"}`
	p.write("compose.yaml", statusProject("500", "")+onLoopback)
	wantMatch(t, "first deploy", p.run(h, 0, "minictl deploy"),
		`(?s):8090 +refuses connections.*:8080 +and on every other host\n.*listen on 0.0.0.0.*gives 500 Internal Server Error`)
	awaitPrinted(l, h, "doctor shop_next:8090", `listens only on 127.0.0.1:8000`)
	awaitPrinted(l, h, "doctor "+shopName, `(?s)failed: route-failing.*gets 500 Internal Server Error`)

	p.write("compose.yaml", statusProject("200", "")+onLoopback)
	wantMatch(t, "the fix", p.run(h, 0, "minictl deploy"), `answers on host1 \(200 OK\)`)
}

// TestReleaseThatGivesErrorsIsRolledBack breaks a site through its own service, through its database, and without a deploy.
func TestReleaseThatGivesErrorsIsRolledBack(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "shop")
	p.write("serve", statusServer("echo $STATUS | grep . || wget -qO- db || echo 500"))
	p.write("compose.yaml", statusProject("", "200"))
	p.run(h, 0, "minictl deploy")
	replica := serviceContainers(h, "shop_web")[0]

	for _, c := range []struct{ web, db, only string }{{"500", "200", ""}, {"", "500", "db"}} {
		p.write("compose.yaml", statusProject(c.web, c.db))
		wantMatch(t, "deploy", p.run(h, 1, "minictl deploy "+c.only), `(?s)shop_web has failed: .*now gives 500.*was rolled back`)
		wantMatch(t, "after the rollback", frontPageStatus(h), "^200$")
		wantMatch(t, "the good replica", strings.Join(serviceContainers(h, "shop_web"), " "), "^"+replica+"$")
	}

	for _, status := range []string{"500", "200"} {
		h.MustMinictl("service", "exec", "shop_db", "sh", "-c", "echo "+status+" > index.html")
		if status == "500" {
			wantMatch(t, "doctor before any visitor", p.run(h, 2, "minictl doctor"), `sites +failed(?s:.*)gets 500`)
		}
		l.Eventually(patient, func() error {
			got, report := frontPageStatus(h), h.MustMinictl("cluster", "status")
			if got != status || strings.Contains(report, "1 route fails") != (status == "500") {
				return fmt.Errorf("the visitor gets %s, and the status says:\n%s", got, report)
			}
			return nil
		})
	}
}

// TestUpdateThatGivesErrorsFails breaks a replica on a worker with secret update and with service update.
func TestUpdateThatGivesErrorsFails(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h, worker := start(t, l, "host1"), start(t, l, "host2")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinServingWorker(t, h, worker)
	p := newAppFolder(t, "shop")

	p.write("status", "200")
	p.run(h, 0, "minictl secret create status status")
	create := "service create --name web --init --secret status --constraint node.role==worker --update-order start-first " +
		"--update-failure-action rollback --route http://" + shopName + ":8000 busybox sh -c"
	h.MustMinictl(append(strings.Fields(create), statusServer("cat /run/secrets/status || echo 500"))...)

	// As in docker, a service update that is rolled back exits with 0.
	for code, command := range []string{0: "minictl service update --secret-rm status web", 1: "echo 500 | minictl secret update status -"} {
		wantMatch(t, command, p.run(h, code, command), `(?s)now gives 500.*(was rolled back|old content again)`)
		wantMatch(t, "after "+command, frontPageStatus(h), "^200$")
	}
}

// TestDoctorNamesARedirectLoop puts a CDN that asks port 80 in front of a site.
func TestDoctorNamesARedirectLoop(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	dns := pebble.Start(t, l, time.Hour)
	h, cdn := start(t, l, "host1"), l.Client("cdn")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	dns.Point(shopName, cdn.Addr())

	server := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Transport: &http.Transport{DialContext: cdn.Dial, DisableKeepAlives: true},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: h.Addr().String()})
			r.SetXForwarded()
			r.Out.Host = r.In.Host
		},
	})
	server.Listener.Close()
	if err := cdn.Do(func() (err error) {
		server.Listener, err = net.Listen("tcp", ":443")
		return err
	}); err != nil {
		t.Fatal(err)
	}
	server.StartTLS()
	defer server.Close()

	createReplicas(t, h, "--name web --route "+shopName+":80,issuer=cluster", "httpd -f")
	cure := "cluster update --trusted-proxy-add " + cdn.Addr().String()
	awaitPrinted(l, h, "service update --route-add "+shopName+":80,issuer=cluster web", `(?s)gives endless redirects.*\n    minictl `+cure)
	awaitPrinted(l, h, "doctor "+shopName, `(?s)failed: redirect-loop.*minictl `+cure)
	h.MustMinictl(strings.Fields(cure)...)
	awaitPrinted(l, h, "doctor "+shopName, `request as a visitor +ok: 404 Not Found`)
}
