package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// mailingShop has services that call $OUTSIDE as soon as they start.
const mailingShop = sleeper + `x-caller: &caller
  <<: *app
  command: sh -c 'wget -O- ${OUTSIDE}; exec httpd -f -p 80 -h /etc'
services:
  web: {<<: *caller, ports: ["8080:80"], x-routes: ["http://shop.test:80"]}
  agent: {<<: *caller, deploy: {mode: global, update_config: {monitor: 100ms}}, environment: [RELEASE]}
  exporter: {<<: *app, network_mode: host}
  sidecar: {<<: *app, network_mode: "service:exporter"}
  skipped: {<<: *app}
`

// TestRehearsalBlocksTheOutside has the real cluster's host as the outside.
func TestRehearsalBlocksTheOutside(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	o := newOffsite(t)
	production, spare, worker := o.newCluster(l, "host1"), o.newCluster(l, "spare"), start(t, l, "worker")
	production.MustMinictl("run", "-d", "--name", "receiver", "--network", "host", "busybox",
		"sh", "-c", "echo sent >/mail; httpd -f -v -p 8000")
	outside := "http://" + production.Addr().String() + ":8000/mail"

	p := newAppFolder(t, "app")
	p.write("compose.yaml", mailingShop)
	p.write(".env", "OUTSIDE="+outside)
	p.run(production, 0, "RELEASE=1 minictl deploy && RELEASE=2 minictl deploy")
	o.typeOn(production, 0, `Saved`, o.initArgs("--every 0 && minictl backup now")...)

	o.typeOn(spare, 0, `service +app_web.*outside is blocked.*nothing was changed`,
		o.initArgs("&& minictl backup restore --rehearsal --dry-run --force")...)
	o.typeOn(spare, 0, `^sent\n$`, "service ls -q && minictl run --rm busybox wget -qO- "+outside)
	dryRunCalls := strings.Count(o.run(production, 0, "minictl logs receiver"), spare.Addr().String())

	o.typeOn(spare, 0, `app_exporter is left out.*network host.*app_sidecar is left out.*outside is blocked.*--allow-outside.*Restored backup`,
		"backup restore --rehearsal --skip app_skipped --force")
	o.typeOn(spare, 0, `outside\s+is\s+blocked.*--allow-outside`, "cluster status")
	o.typeOn(spare, 0, `root`, "service exec app_agent wget -qO- http://web/passwd")
	visit := "run --rm busybox wget -qO- --header 'Host: shop.test' http://" + spare.Addr().String()
	o.typeOn(production, 0, `root`, visit+":8080/passwd")
	o.typeOn(production, 0, `root`, visit+"/passwd")

	call := "run --rm busybox wget -qO- " + outside
	wantBlocked := func(h *lab.Host) {
		t.Helper()
		o.typeOn(h, 1, `Connection refused`, call)
		o.typeOn(h, 125, `cannot use network host.*--allow-outside`, "run --rm --network host busybox true")
	}
	wantBlocked(spare)

	joinWorker(t, spare, worker)
	awaitPrinted(l, spare, "service ps app_agent", `worker +Running +Running`)
	wantBlocked(worker)

	// A worker that reboots without a manager starts its replicas by itself.
	spare.Halt()
	worker.StopDaemon() // which saves its copy of the cluster's state; otherwise that lags by a second and a sync
	worker.Halt()
	for _, h := range []*lab.Host{worker, spare} {
		h.Boot()
		h.RestartDaemon()
		awaitPrinted(l, h, "ps", `app.agent`)
		wantBlocked(h)
	}
	installRestic(t, spare)
	spare.RestartDaemon()
	o.typeOn(spare, 1, `Connection refused`, "service exec app_agent.$(minictl info -f '{{.Swarm.NodeID}}') wget -qO- "+outside)

	o.typeOn(spare, 0, ``, "stack rollback app")
	if services := o.run(spare, 0, "minictl service ls"); strings.Contains(services, "app_skipped") {
		t.Errorf("the rollback has created the service that was skipped:\n%s", services)
	}
	log := o.run(production, 0, "minictl logs receiver")
	if strings.Count(log, spare.Addr().String()) != dryRunCalls || strings.Contains(log, worker.Addr().String()) {
		t.Errorf("the rehearsal has reached the outside:\n%s", log)
	}

	const restoreAgain = "stack rm --detach=false app && minictl backup restore --force"
	o.typeOn(spare, 0, `may send mail.*Restored backup`, restoreAgain+" --rehearsal --allow-outside")
	o.typeOn(spare, 0, `^sent`, call)
	o.typeOn(spare, 0, `Restored backup`, restoreAgain+" --rehearsal")
	wantBlocked(spare)
	o.typeOn(spare, 0, `Restored backup`, restoreAgain)
	o.typeOn(spare, 0, `^sent`, call)
	o.typeOn(worker, 0, `^sent`, call)
}
