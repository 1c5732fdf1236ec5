package e2e

import (
	"crypto/sha1"
	"encoding/base64"
	"net/http"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

const routeOptionsFile = `
services:
  web:
    image: shop
    restart: always
    deploy: {replicas: 2, update_config: {monitor: 100ms}}
    x-routes:
      - http://shop.example.com:8000,sticky,compress,error-page=sorry
      - {name: "http://shop.example.com/admin", port: 8000, auth: team, header: {X-Robots-Tag: "noindex, nofollow"}}
      - {name: "http://shop.example.com/office", port: 8000, allow: [203.0.113.0/24]}
  api: {image: shop, restart: always, deploy: {update_config: {monitor: 100ms}}, x-routes: ["http://shop.example.com/admin/api:8000"]}
secrets: {team: {file: team.htpasswd}}
configs: {sorry: {content: Back soon}}
`

// passwordLine is what `htpasswd -s` writes for the user ann.
func passwordLine(password string) string {
	sum := sha1.Sum([]byte(password))
	return "ann:{SHA}" + base64.StdEncoding.EncodeToString(sum[:]) + "\n"
}

// awaitPassword waits until the hosts accept one password for /admin, and another no longer.
func (s *site) awaitPassword(valid, revoked string, hosts ...*lab.Host) {
	s.t.Helper()
	for _, h := range hosts {
		s.await(h.Addr(), "http://ann:"+valid+"@"+shopName+"/admin", http.StatusOK)
		s.await(h.Addr(), "http://ann:"+revoked+"@"+shopName+"/ADMIN", http.StatusUnauthorized)
	}
}

func (s *site) managerAndWorker() (manager, worker *lab.Host) {
	manager, worker = s.add(), s.add()
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinServingWorker(s.t, manager, worker)
	return manager, worker
}

// TestRouteOptions deploys a site with options, changes its password and rolls that back.
func TestRouteOptions(t *testing.T) {
	t.Parallel()
	s := newSite(t, ninetyDays)
	manager, worker := s.managerAndWorker()
	const url = "http://" + shopName

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", routeOptionsFile)
	deploy := func(code int, passwords string) string {
		p.write("team.htpasswd", passwords)
		return p.run(manager, code, "minictl deploy")
	}
	wantMatch(t, "a bad file", deploy(1, passwordLine("one")+"bob:plain\n"), `secrets.team: .*line 2`)
	wantMatch(t, "the deploy", deploy(0, passwordLine("one")),
		`(?s)port 8000, sticky, compress.*/admin +answers on 2 hosts \(200 OK\), with a password.*/office +answers on 2 hosts \(200 OK\)`)
	wantMatch(t, "the list", s.typed(manager, "route ls"), `(?s)OPTIONS\n.* sticky,compress,error-page\n.* auth,header\n`)
	s.awaitPassword("one", "two", manager, worker)
	s.await(worker.Addr(), url+"/admin/api", http.StatusUnauthorized)
	wantMatch(t, "the same deploy", deploy(0, passwordLine("one")), `no changes`)
	s.await(worker.Addr(), url+"/office", http.StatusForbidden)
	s.ca.Point(shopName, worker.Addr())
	wantMatch(t, "doctor", s.typed(manager, "doctor "+shopName+"/admin"), `(?s)each replica.*200 OK.*as a visitor.*401.*restricted`)
	s.await(worker.Addr(), url+"/.env", http.StatusNotFound)

	created := s.create(manager, "reports", "--confirm reports,shop --route "+url+"/admin/reports:8000 "+
		"--route "+url+"/admin/hook:8000,auth=off --route http://wiki.internal:8000 --route http://wiki.internal/open:8000,allow=off")
	wantMatch(t, "who is let in", created, `(?s)/reports .*200 OK\), with the password of \S+/admin\n.*to private addresses only\n.*/open .*to all addresses`)
	stranger := &site{t: t, l: s.l, visitor: s.l.PublicHost("stranger")}
	s.await(worker.Addr(), "http://wiki.internal", http.StatusOK)
	stranger.await(worker.Addr(), "http://wiki.internal", http.StatusForbidden)
	stranger.await(worker.Addr(), "http://wiki.internal/open", http.StatusOK)
	s.await(worker.Addr(), url+"/admin/reports", http.StatusUnauthorized)
	s.await(worker.Addr(), url+"/admin/hook", http.StatusOK)
	wantMatch(t, "the list", s.typed(manager, "route ls"), `(?s)/hook .* auth=off\n.*/reports .* auth\(inherited\)\n`)
	fails(t, manager, 1, `/admin/reports no longer asks for a password: first remove`, "service", "rm", "shop_web")
	fails(t, manager, 1, `no longer asks for a password`, "compose", "--progress", "quiet", "-p", "shop", "down")
	fails(t, manager, 1, `no longer asks for a password`, "stack", "rm", "shop")
	manager.MustMinictl("service", "inspect", "shop_api") // neither has removed anything
	s.typed(manager, "service rm reports")

	first := s.await(manager.Addr(), url+"/who", http.StatusOK)
	cookie, _, _ := strings.Cut(first.Header.Get("Set-Cookie"), ";")
	for i := range 8 {
		a, err := s.get(s.hosts[i%2].Addr(), url+"/who", "Cookie", cookie, "Padding", strings.Repeat("a", 2000))
		s.must(err)
		if a.seen.Replica != first.seen.Replica || !a.Uncompressed {
			t.Errorf("the cookie of %s leads to %s; compressed: %v", first.seen.Replica, a.seen.Replica, a.Uncompressed)
		}
	}

	replicas := s.typed(manager, "service ps -q shop_web")
	wantMatch(t, "the plan", deploy(0, passwordLine("two")), `~ options of route http://shop.example.com/admin: -auth=\S+ \+auth=`)
	s.awaitPassword("two", "one", manager, worker)
	wantMatch(t, "an old password", p.run(manager, 1, "minictl stack rollback shop"), `gets back the password of`)
	s.typed(manager, "stack rollback --confirm shop shop")
	s.awaitPassword("one", "two", manager, worker)
	wantMatch(t, "the replicas", s.typed(manager, "service ps -q shop_web"), "^"+replicas+"$")

	s.typed(manager, "service scale -d shop_web=0")
	wantMatch(t, "the page", s.await(worker.Addr(), url, http.StatusServiceUnavailable).text, `^Back soon$`)

	s.typed(manager, "service rm shop_web")
	s.await(worker.Addr(), url+"/admin/api", http.StatusNotFound)
	wantMatch(t, "the list", s.typed(manager, "route ls"), `/admin/api stays closed without the route`)
}

// TestPasswordAfterUpdateAndReboot changes a secret that only a route uses, and then boots a worker without its manager.
func TestPasswordAfterUpdateAndReboot(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := newSite(t, ninetyDays)
	manager, worker := s.managerAndWorker()

	p := newAppFolder(t, "shop")
	p.write("one", passwordLine("one"))
	p.write("two", passwordLine("two"))
	p.run(manager, 0, "minictl secret create team one")
	s.create(manager, "web", "--mode global --route http://"+shopName+":8000 --route http://"+shopName+"/admin:8000,auth=team")
	s.awaitPassword("one", "two", manager, worker)

	p.run(manager, 0, "minictl secret update team two")
	s.awaitPassword("two", "one", manager, worker)

	version := strings.TrimSpace(manager.MustMinictl("secret", "ls", "-q"))
	s.l.Eventually(patient, func() error {
		if !holds(s.read(worker.Path("/var/lib/minictl/cluster/feed.json")), []byte(version), 1) {
			return errf("the worker has not saved secret %s", version)
		}
		return nil
	})
	manager.Halt()
	worker.Halt()
	for _, h := range []*lab.Host{worker, manager} {
		h.Boot()
		h.RestartDaemon()
		s.l.Eventually(patient, func() error {
			a, err := s.get(h.Addr(), "http://"+shopName+"/admin")
			if err == nil && a.StatusCode != http.StatusUnauthorized {
				t.Errorf("the first answer of %s is %s", h.Name(), a.Status)
			}
			return err
		})
		s.awaitPassword("two", "one", h)
	}
}
