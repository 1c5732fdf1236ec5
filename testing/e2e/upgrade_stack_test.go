package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// upgradeStack has the older release deploy twice, and the newer one take that stack over with its history and its folder.
func upgradeStack(t *testing.T) {
	w, h1, h2 := newUpgradeOfPair(t)
	if _, _, code := h1.Minictl("deploy", "--dry-run", "--help"); code != 0 {
		t.Log("the older release has no deploy")
		return
	}

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", releaseFile+"  app: {build: ., init: true, restart: always, volumes: [data:/data, ./site:/site:ro], secrets: [key]}\n"+
		"volumes: {data: {}}\nsecrets: {key: {file: key}}\n")
	for name, content := range map[string]string{
		".env": "VERSION=2\nSTYLE=plain\n", "gate/1": "0", "gate/2": "0", "site/page": "page", "key": "key",
		"Dockerfile": "FROM busybox\nVOLUME /cache\nCOPY key /\nCMD [\"sleep\", \"36000\"]\n",
	} {
		p.write(name, content)
	}
	remote := newAppFolder(t, "blog")
	remote.write("compose.yaml", "services: {web: {image: busybox, command: sleep 1d, volumes: [./conf:/conf], "+quickService+"}}")
	remote.write("conf/a", "first")
	remote.run(h1, 0, w.old+" --node host2 deploy")

	p.run(h1, 0, "chmod -R g+w . && VERSION=1 "+w.old+" deploy && "+w.old+" deploy")
	p.run(h1, 0, "touch -r gate/1 gate/log") // the lab's hosts share the folder, so on h2 the migration's log would pass for an edit

	tasks := func(service string) []string {
		return slices.Sorted(slices.Values(lines(h1.MustMinictl("service", "ps", "-q", service))))
	}
	before := map[string][]string{}
	for _, service := range []string{"shop_app", "shop_migrate", "shop_web", "blog_web"} {
		before[service] = tasks(service)
	}
	wantSameTasks := func(when string) {
		t.Helper()
		for service, was := range before {
			if now := tasks(service); !slices.Equal(now, was) {
				t.Errorf("%s: the tasks of %s were %v, and are %v", when, service, was, now)
			}
		}
	}

	storedAlready := hasStacks(h1)
	plans := w.switchByHand()
	wantSameTasks("after the switch")
	if !storedAlready {
		wantMatch(t, "the plan", plans, `shop_key.*random suffix`)
	}

	const history = "minictl stack history shop --format '{{.Release}} {{.State}}'"
	wantMatch(t, "the history", p.run(h2, 0, history), `^2 deployed\n1 deployed\n$`)

	// A release without the health rule also had other defaults for updates, which arrive with the first deploy.
	firstDeploy := `no changes`
	if !storedAlready || strings.Contains(plans, "x-restart-unhealthy") {
		firstDeploy = `Plan for \w+:\n(  keep .*\n|  update +service .*\n( +~ (order|pace) of updates\n)+)+(\S|  mount)`
	}
	wantMatch(t, "a folder in a volume", remote.run(h1, 0, "minictl deploy"), firstDeploy)
	if rebuilds := regexp.MustCompile(`next deploy.*build`).MatchString(plans); rebuilds { // the files are writable for their group
		firstDeploy = `shop is deployed`
		delete(before, "shop_app")
	}
	wantMatch(t, "the first deploy", p.run(h1, 0, "minictl deploy"), firstDeploy)

	for _, h := range []*lab.Host{h1, h2} {
		wantMatch(t, "an unchanged deploy", p.run(h, 0, "minictl deploy"), `no changes`)
	}
	wantMatch(t, "a build", p.run(h1, 0, "minictl deploy --build"), `no changes`)
	// No running replica shows ./gate. Without git, new times of its files would count as edits that do not arrive.
	const checkOut = "cp -r . ../ci && cp -a gate ../ci && cd ../ci && chmod -R g-w . && chown -R 1001 ."
	wantMatch(t, "another checkout", p.run(h1, 0, checkOut+" && minictl deploy -p shop"), `no changes`)
	wantMatch(t, "the history after deploys", p.run(h2, 0, history), `(?m)^2 deployed\n1 deployed\n\z`)
	wantSameTasks("after deploys")

	wantMatch(t, "the configs", p.run(h1, 0, "minictl config ls --format '{{.Name}}'"), `^shop_\S+\n$`)

	if storedAlready { // the release before that kept no record of a volume's files
		remote.write("conf/a", "second")
		wantMatch(t, "an edit", remote.run(h1, 0, "minictl deploy && minictl compose exec -T web cat /conf/a"), `second$`)
	}

	h2.MustMinictl("stack", "rollback", "--to", "1", "shop")
	if got := fetch(t, h1, "http://"+h2.Addr().String()+":8080/"); got != "1 plain\n" {
		t.Errorf("after the rollback, the page is %q", got)
	}
}
