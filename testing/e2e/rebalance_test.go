package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

const rebalancedApp = `x-app: &app
  image: busybox
  command: httpd -f -h /etc
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 100ms}}
`

// rebalancedProjects are one with data, one without, and one that needs its host. The replicas of files are pinned to share their volume.
var rebalancedProjects = map[string]string{
	"shop": rebalancedApp + `services:
  web: {<<: *app, depends_on: {db: {condition: service_started}, migrate: {condition: service_completed_successfully}}}
  db: {<<: *app, command: httpd -f -h /data, volumes: ["data:/data"]}
  files: {<<: *app, scale: 2, volumes: ["files:/files"]}
  migrate: {image: busybox, command: sh -c 'echo ran >>/data/migrations', volumes: ["data:/data"]}
volumes: {data: {}, files: {}}
`,
	"blog": rebalancedApp + `services:
  web: {<<: *app, ports: ["8080:80"], depends_on: [vpn]}
  vpn: {<<: *app, command: sleep 3600}
  client: {<<: *app, command: sleep 3600, network_mode: "service:vpn"}
`,
	"mail": rebalancedApp + `services:
  smtp: {<<: *app, ports: ["127.0.0.1:2525:80"]}
`,
}

func TestRebalanceMovesWholeProjects(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2, h3 := start(t, l, "host1"), start(t, l, "host2"), start(t, l, "host3")
	h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	folders := map[string]*appFolder{}
	for name, file := range rebalancedProjects {
		folders[name] = newAppFolder(t, name)
		folders[name].write("compose.yaml", file)
		folders[name].run(h1, 0, "minictl deploy")
	}
	line := joinLine(t, h1.MustMinictl("cluster", "token"))
	h2.MustMinictl(line...)
	h3.MustMinictl(line...)
	awaitAllVoting(t, l, h1)

	p := folders["shop"]
	hostsOf := func(project string) string {
		return strings.TrimSpace(p.run(h1, 0, "minictl stack ps --filter desired-state=running --format '{{.Node}}' "+project+" | sort -u"))
	}
	wantMatch(t, "the plan", p.run(h1, 0, "minictl cluster rebalance --dry-run"),
		`(?s)move +shop from host1 to host\d\n +with the volumes shop_data, shop_files .*leave +mail on host1: mail_smtp has a port`)
	wantMatch(t, "blog after the dry run", hostsOf("blog"), `^host1$`)

	wantMatch(t, "without a terminal", p.run(h1, 0, "minictl cluster rebalance"), `(?s)blog serves on host\d.*minictl cluster rebalance --yes\n$`)
	wantMatch(t, "blog", hostsOf("blog"), `^host[23]$`)
	wantMatch(t, "shop without consent", hostsOf("shop"), `^host1$`)
	p.run(h1, 0, "minictl service exec blog_client wget -qO- web/hostname")

	p.run(h1, 0, "minictl cluster rebalance --yes")
	shopHost := hostsOf("shop")
	if shopHost != "host2" && shopHost != "host3" || shopHost == hostsOf("blog") {
		t.Errorf("shop is on %q, and blog on %q", shopHost, hostsOf("blog"))
	}
	const readData = "minictl service exec shop_web wget -qO- db/migrations"
	wantMatch(t, "the data", p.run(h1, 0, readData), `^ran\n$`)
	wantMatch(t, "a second run", p.run(h1, 0, "minictl cluster rebalance --yes"), `^Nothing moves`)
	wantMatch(t, "the next deploy", p.run(h1, 0, "minictl deploy"), `no changes`)

	// A command that is interrupted after the volumes leaves this state too.
	p.run(h1, 0, "minictl volume move shop_data shop_files host1")
	wantMatch(t, "the reunion", p.run(h1, 0, "minictl cluster rebalance --no-volumes"), `reunite +shop on host1\n +with shop_web from `+shopHost)
	wantMatch(t, "shop after the reunion", hostsOf("shop"), `^host1$`)
	wantMatch(t, "the data after the reunion", p.run(h1, 0, readData), `^ran\n$`)
}
