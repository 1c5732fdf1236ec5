package e2e

import (
	"io"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/pebble"
	"github.com/minictl/minictl/testing/tier"
)

// TestDoctorRoutes breaks a visitor's way at each of its stages, and checks that doctor and the status name the stage.
func TestDoctorRoutes(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	ca := pebble.Start(t, l, 90*24*time.Hour)
	h1, worker := start(t, l, "host1", "--metrics-addr", "127.0.0.1:9323"), start(t, l, "host2")
	h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinServingWorker(t, h1, worker)

	const name = "shop.example.com"
	says := func(args, pattern string) {
		t.Helper()
		awaitPrinted(l, h1, args, pattern)
	}

	var squatter io.Closer
	if err := worker.Do(func() (err error) {
		squatter, err = net.Listen("tcp", ":443")
		return err
	}); err != nil {
		t.Fatal(err)
	}
	defer squatter.Close()

	createReplicas(t, h1, "--name web --replicas 2 --route "+name+":80", "httpd -f")
	says("doctor "+name, `(?s)DNS +failed: no-record.*host2 +failed: proxy-down.*failed: no-acme-address.*--acme-email`)
	says("doctor", `(?s)failed: proxy-down.*host2 does not answer on ports 80 and 443: .*443`)
	says("cluster status", `1 name lacks a certificate, 1 host does not serve the routes`)
	says("doctor shpo.example.com", `(?s)failed: no-route.*nearest is `+name)
	awaitPrinted(l, worker, "doctor "+name, `Type on host1:\n\n    minictl doctor `+name)
	squatter.Close()

	ca.Point(name, h1.Addr(), worker.Addr())
	h1.MustMinictl(append([]string{"cluster", "update"}, ca.Flags()...)...)
	says("doctor https://"+name+"/cart?id=1", `(?s)ok: host1.*ok: host2.*certificate +ok.*ok: 2 on port 80.*Nothing is wrong`)
	says("doctor", `(?s)ports 80 and 443 +ok.*Nothing is wrong`)
	awaitPrinted(l, worker, "doctor", `ports 80 and 443 +ok`)
	if status := h1.MustMinictl("cluster", "status"); regexp.MustCompile(`(?m)^- .*(route|prox|certificate)`).MatchString(status) {
		t.Errorf("the status finds fault with the edge:\n%s", status)
	}
	wantMatch(t, "metrics", fetch(t, h1, "http://127.0.0.1:9323/metrics"), `(?s)minictl_certificate_expiring\S+ 0.*minictl_proxy_up 1`)
	wantMatch(t, "page", fetch(t, h1, "http://127.0.0.1:7947/"), `(?s)https://`+name+`.*2 of 2 ready.*Served by host1, host2`)

	ca.Point(name, h1.Addr(), l.Client("stranger").Addr())
	says("doctor "+name, `(?s)ok: host1.*failed: wrong-record.*no host's address`)
	ca.Point(name, h1.Addr(), worker.Addr())

	worker.MustRun("nft", "table inet wall { chain in { type filter hook input priority 0; tcp dport { 80, 443 } drop; }; }")
	says("doctor", `failed: proxy-firewall`)
	report, _, _ := h1.Minictl("doctor", name)
	cure := printedCure.FindStringSubmatch(report)
	if cure == nil || cure[1] != "host2" {
		t.Fatalf("no cure for the firewall:\n%s", report)
	}
	runCure(t, worker, cure[2])
	says("doctor "+name, "Nothing is wrong")

	h1.MustMinictl("node", "update", "--label-add", "io.minictl.edge=false", "host2")
	says("doctor "+name, "failed: host-opted-out")

	h1.MustMinictl(strings.Fields("service create -d --name shy --route http://shy.test:80 busybox httpd -f -p 127.0.0.1:80")...)
	h1.MustMinictl(strings.Fields("service create -d --name off --route http://off.test:81 busybox httpd -f")...)
	says("doctor shy.test", "listens only on 127.0.0.1:80")
	says("doctor off.test", `(?s)listens on port 81; it listens on 80.*--route-add http://off.test:80 off`)

	createReplicas(t, h1, "--name blog --route http://blog.test:80", "httpd -f")
	says("doctor web blog", "failed: no-common-network") // that of the proxies is none
}
