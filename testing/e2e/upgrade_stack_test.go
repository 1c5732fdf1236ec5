package e2e

import (
	"slices"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// upgradeStack has the older release deploy twice, and the newer one take that stack over with its history and its folder.
func upgradeStack(t *testing.T) {
	t.Helper()
	w := newReleases(t)
	h1, h2 := pair(t, w.l)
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

	tasks := func() []string {
		return slices.Sorted(slices.Values(lines(h1.MustMinictl("stack", "ps", "-q", "shop"))))
	}
	before := tasks()
	upgrade := func(h *lab.Host) {
		w.install(t, h, w.next, h1, h2)
	}

	storedAlready := hasStacks(h1)
	preamble := `^Target: .*\n(  .*\n)*`
	if !storedAlready { // the older release has no record of its builds
		preamble += `(Building (?s:.*)Successfully built .*\n)?`
	}
	getsRules := preamble + `Plan for \w+:\n(  keep .*\n|  update +service .*\n +gets the new rules, and keeps its containers\n)+` +
		`(?s:.*)Note: three new rules`
	upgrade(h1)
	if storedAlready {
		wantMatch(t, "beside an older host", p.run(h1, 0, "minictl deploy --dry-run"), getsRules)
	} else {
		wantMatch(t, "beside an older host", p.run(h1, 1, "minictl deploy"), `upgrade.*host2|host2.*upgrade`)
	}
	if _, _, code := h2.Run(t.Context(), w.old, "env", "ls", "--help"); code != 0 {
		wantMatch(t, "variables beside an older host", p.run(h1, 1, "minictl env set A=1"), `upgrade.*host2|host2.*upgrade`)
	}
	upgrade(h2)
	wantMatch(t, "the older client", p.run(h1, 0, w.old+" deploy"), `no changes`)

	const history = "minictl stack history shop --format '{{.Release}} {{.State}}'"
	wantMatch(t, "the history in configs", p.run(h2, 0, history), `^2 deployed\n1 deployed\n$`)
	wantMatch(t, "the newer client's first deploy", p.run(h1, 0, "minictl deploy"), getsRules)
	for _, h := range []*lab.Host{h1, h2} {
		wantMatch(t, "the newer client", p.run(h, 0, "minictl deploy"), `no changes`)
	}
	wantMatch(t, "a build", p.run(h1, 0, "minictl deploy --build"), `no changes`)
	wantMatch(t, "another checkout", p.run(h1, 0, "cp -r . ../ci && cd ../ci && chmod -R g-w . && chown -R 1001 . && minictl deploy -p shop"), `no changes`)
	wantMatch(t, "a folder in a volume", remote.run(h1, 0, "minictl deploy"), getsRules)
	wantMatch(t, "the stored history", p.run(h2, 0, history), `(?m)^2 deployed\n1 deployed\n\z`)
	if now := tasks(); !slices.Equal(now, before) {
		t.Errorf("the tasks were %v, and are %v", before, now)
	}

	wantMatch(t, "the configs", p.run(h1, 0, "minictl config ls --format '{{.Name}}'"), `^shop_\S+\n$`)
	if storedAlready {
		wantMatch(t, "the older client afterwards", p.run(h1, 0, w.old+" deploy"), `no changes`)
	} else {
		wantMatch(t, "the older client afterwards", p.run(h1, 1, w.old+" deploy"), `upgrade this client`)
	}

	if storedAlready { // the release before that kept no record of a volume's files
		remote.write("conf/a", "second")
		wantMatch(t, "an edit", remote.run(h1, 0, "minictl deploy && minictl compose exec -T web cat /conf/a"), `second$`)
	}

	h2.MustMinictl("stack", "rollback", "--to", "1", "shop")
	if got := fetch(t, h1, "http://"+h2.Addr().String()+":8080/"); got != "1 plain\n" {
		t.Errorf("after the rollback, the page is %q", got)
	}
}
