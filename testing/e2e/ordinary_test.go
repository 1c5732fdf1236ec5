package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// uploadsServer logs the start and the end of each release to a file that it does not hold open.
const uploadsServer = `
x-app: &app
  image: busybox
  restart: always
  environment: [V]
  volumes: ["uploads:/up"]
  deploy: {update_config: {monitor: 100ms, order: "${ORDER:-stop-first}"}}
services:
  web:
    <<: *app
    x-routes: ["http://shop.test:80"]
    command: [sh, -c, 'trap "echo stop $$V >>/up/order; exit" TERM; echo start $$V >>/up/order; ${HOLD:-true}; httpd -f -h /up & wait']
  worker:
    <<: *app
    stop_grace_period: 10m
    command: [sh, -c, 'trap "until [ -e /up/done ]; do sleep 0.2; done; exit" TERM; sleep 1d & wait']
  client: {image: busybox, init: true, restart: always, command: sleep 1d}
volumes: {uploads: {}}
`

func startAlone(t *testing.T) (*lab.Lab, *lab.Host, *appFolder) {
	t.Helper()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	return l, h, newAppFolder(t, "p")
}

// curlShop requests a path of shop.test from the host's own proxy.
const curlShop = "curl -s -w ' %{http_code}' -H 'Host: shop.test' 127.0.0.1"

func TestReleasesWithUploads(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l, h, p := startAlone(t)
	p.write("compose.yaml", uploadsServer)
	order := func() string { return strings.Join(strings.Fields(p.run(h, 0, curlShop+"/order")), " ") }
	p.run(h, 0, "V=1 minictl deploy")
	address := inReplica(p, h, "client", "a web")

	// The worker does not end before the new web serves.
	wantMatch(t, "the plan", p.run(h, 0, "V=2 minictl deploy --dry-run"), `stops first; .*order: start-first`)
	h.Start(p.shell("V=2 minictl deploy")...)
	l.Eventually(patient, func() error {
		if got := order(); got != "start 1 stop 1 start 2 200" {
			return errf("the site says %q", got)
		}
		return nil
	})
	inReplica(p, h, "web", "touch /up/done")
	p.run(h, 0, "V=2 minictl deploy")

	p.run(h, 0, "V=3 ORDER=start-first HOLD='printf postgres >/proc/self/comm' minictl deploy")
	out := p.run(h, 0, "V=4 ORDER=start-first minictl deploy")
	wantMatch(t, "a database", out, `p_web stops first despite order: start-first, because it runs PostgreSQL`)
	wantMatch(t, "the order", order(), `start 3 stop 2 stop 3 start 4 200$`)
	wantMatch(t, "web's first address", inReplica(p, h, "client", "wget -qO- "+address+"/order"), `start 4$`)
}

func TestRollbackBringsFilesBackToReplicasThatStillRun(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	_, h, p := startAlone(t)
	p.write("www/index.html", "first")
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    init: true
    restart: always
    x-routes: ["http://shop.test:80"]
    volumes: [{type: bind, source: ./www, target: /www, x-mount: sync}]
    command: sh -c '! grep broken /www/index.html && exec httpd -f -h /www'
    deploy: {update_config: {monitor: 100ms, order: start-first}}
`)
	p.run(h, 0, "minictl deploy")
	p.write("www/index.html", "broken")
	p.run(h, 1, "minictl deploy")
	wantMatch(t, "the site", p.run(h, 0, curlShop), `^first 200$`)
}

func TestRequestsWaitForAMove(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	h1.MustMinictl("volume", "create", "p_www")
	p := newAppFolder(t, "p")
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    restart: always
    stop_grace_period: 1s
    x-routes: ["http://shop.test:80"]
    volumes: ["www:/www"]
    pre_start: [{command: touch /www/index.html}]
    command: httpd -f -h /www
    deploy: {replicas: 2, update_config: {monitor: 100ms, order: start-first}}
volumes: {www: {}}
`)
	p.run(h1, 0, "minictl deploy")

	moved := make(chan string, 1)
	go func() {
		out, errs, _ := h1.Minictl("volume", "move", "p_www", "host2")
		moved <- out + errs
	}()
	for len(moved) == 0 {
		if got := h2.MustRun("sh", "-c", curlShop); strings.TrimSpace(got) != "200" {
			t.Errorf("a visitor got %s\n%s", got, h2.MustMinictl("service", "ps", "--no-trunc", "p_web"))
		}
	}
	if said := <-moved; len(serviceContainers(h2, "p_web")) != 2 {
		t.Errorf("the replicas have not moved:\n%s", said)
	}
}

func TestHooksAndJobs(t *testing.T) {
	t.Parallel()
	_, h, p := startAlone(t)
	const preStart = `    pre_start: [{command: [sh, -c, 'echo pre_start $$V >>/up/log']}]` + "\n"
	file := `
x-app: &app {image: busybox, init: true, user: "1234", environment: [V], volumes: [{type: bind, source: ./up, target: /up, x-mount: data}]}
services:
  web:
    <<: *app
    restart: always
    command: httpd -f -p 8000
    deploy: {update_config: {monitor: 100ms}}
    post_start: [{user: root, command: [sh, -c, '[ $$V != bad ] && echo post_start $$(id -u) >>/up/log || { echo no luck; exit 3; }']}]
    pre_stop: [{environment: {W: pre_stop}, command: [sh, -c, 'echo $$W $$V >>/up/log']}]
` + preStart + `
jobs:
  nightly: {<<: *app, command: [sh, -c, 'echo nightly >>/up/log'], triggers: {manual: false, schedule: ["0 0 29 2 *"]}}
  reset: {<<: *app, command: [sh, -c, 'echo reset >>/up/log'], triggers: {manual: true}}
`
	p.write("compose.yaml", file)

	// A compose file with the mode 0777 is what a drive of Windows shows.
	out := p.run(h, 0, "chmod 777 compose.yaml; mkdir up; touch up/log; V=1 minictl deploy")
	wantMatch(t, "the plan", out, `mount +\./up .*\(x-mount: data\)`)
	p.run(h, 0, "V=2 minictl deploy --no-deps web")
	p.run(h, 0, "minictl service trigger p_nightly && minictl compose run --rm -T reset")
	wantMatch(t, "a forbidden run", p.run(h, 1, "minictl compose run --rm -T nightly"), `manual: false`)
	wantMatch(t, "the log", inReplica(p, h, "web", "xargs </up/log"), `^pre_start 1 post_start 0 pre_start 2 pre_stop 1 post_start 0 nightly reset$`)

	wantMatch(t, "a failed hook", p.run(h, 1, "V=bad minictl deploy"), `(?s)post_start\[0\] exited with code 3.*no luck.*rolled back`)
	p.write("compose.yaml", strings.Replace(file, preStart, "", 1))
	wantMatch(t, "a deleted hook", p.run(h, 0, "V=2 minictl deploy"), `remove +service p_web-pre-start-1`)
	wantMatch(t, "the history", p.run(h, 0, "minictl stack history"), `rolled back`)
}

func TestSiteIsNotTakenDownByAccident(t *testing.T) {
	t.Parallel()
	_, h, p := startAlone(t)
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    init: true
    restart: always
    command: httpd -f -h /etc
    environment: [V]
    deploy: {update_config: {monitor: 100ms}}
    x-routes: ["http://${NAME:-shop.test}:80,check=/passwd,error-page=sorry"]
configs: {sorry: {content: Back soon}}
`)
	p.write("staging.env", "NAME=staging.test")
	wantMatch(t, "the check", p.run(h, 0, "minictl deploy"), `200 OK`)
	wantMatch(t, "a forgotten -p", p.run(h, 1, "minictl stack protect && minictl deploy --env-file staging.env"), `http://shop.test is dropped`)
	wantMatch(t, "by hand", p.run(h, 1, "minictl service update --route-rm shop.test p_web"), `is protected, and .* is dropped`)
	fails(t, h, 1, `no host would be left to answer`, "node", "update", "--label-add", "io.minictl.edge=false", "host1")
	fails(t, h, 1, `no route leads from shop.tset`, "route", "maintenance", "shop.tset", "on")

	h.MustMinictl("route", "maintenance", "shop.test", "on")
	wantMatch(t, "a deploy", p.run(h, 0, "V=2 minictl deploy"), `maintenance page; behind that, it gives 200`)
	wantMatch(t, "in maintenance", p.run(h, 0, curlShop+"/passwd"), `^Back soon 503$`)
	wantMatch(t, "the status", h.MustMinictl("cluster", "status"), `route maintenance shop.test off`)
	h.MustMinictl("route", "maintenance", "shop.test", "off")
	wantMatch(t, "afterwards", p.run(h, 0, curlShop+"/passwd"), ` 200$`)
}
