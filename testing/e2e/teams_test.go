package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/page"
	"github.com/minictl/minictl/testing/sshd"
	"github.com/minictl/minictl/testing/tier"
)

const teamFile = `
name: shop
services:
  web:
    image: busybox
    command: sleep 1d
    environment: {SESSION_SECRET: "${SESSION_SECRET}"}
    volumes: ["data:/data"]
    stop_signal: SIGKILL
    restart: always
    deploy: {update_config: {monitor: 1ms}}
volumes: {data: {%s}}
`

func TestSharedStack(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init")
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", fmt.Sprintf(teamFile, ""))

	p.run(h, 0, "SESSION_SECRET=tulip minictl deploy")
	wantMatch(t, "a clone", p.run(h, 1, "minictl deploy"), `SESSION_SECRET is not set here, and shop_web would lose its value`)
	wantMatch(t, "with stored variables", p.run(h, 0, "echo tulip | MINICTL_AUTHOR=ana minictl env set SESSION_SECRET && minictl deploy"), `no changes`)
	wantMatch(t, "the shell's value", p.run(h, 1, "SESSION_SECRET=rose minictl deploy"), `SESSION_SECRET has another value in the shell`)
	for _, line := range []string{
		"node update --label-add io.minictl.egde=false host1", "service update --label-add io.minictl.shedule=@yearly shop_web",
		"service create --container-label io.minictl.x=1 busybox", "create -l io.minictl.x busybox", "network create --label io.minictl.x n",
		"volume create --label io.minictl.x v", "secret create -l io.minictl.x s compose.yaml", "config create -l io.minictl.x c compose.yaml",
		"build --label io.minictl.x .", "compose run -l io.minictl.x=1 web",
	} {
		wantMatch(t, line, p.run(h, 0, "! SESSION_SECRET=tulip minictl "+line), `unknown label io\.minictl\.`)
	}
	wantMatch(t, "a lasting stack", p.run(h, 1, "minictl deploy --expires 1s"), `it is a lasting stack`)

	p.run(h, 0, "minictl stack protect && GITHUB_ACTOR=ben minictl service scale -d shop_web=0")
	for _, removal := range []string{"compose down -v --yes", "service rm shop_web", "stack rm shop", "env rm --all", "env rm SESSION_SECRET"} {
		wantMatch(t, removal, p.run(h, 1, "minictl "+removal), `(?s)shop is protected.*--confirm shop`)
	}
	wantMatch(t, "the history", p.run(h, 0, "minictl stack history"),
		`ben \(CI\) +update shop_web: .*replicas.*\n.* protect\n.* ana +variables \+SESSION_SECRET\n1 .*current`)

	p.run(h, 0, "minictl env set -p pr-1 SESSION_SECRET=rose && minictl deploy -p pr-1 --expires 1s")
	wantPreviewGone(l, h, p)
	p.run(h, 0, "SESSION_SECRET=iris minictl deploy -p staging && minictl compose -p staging down")
	wantMatch(t, "a lasting stack's data", p.run(h, 1, "SESSION_SECRET=iris minictl deploy -p staging --expires 1s"), `has left volume staging_data`)
	wantMatch(t, "the other stack", p.run(h, 0, "minictl volume ls -q && minictl stack ls"), `(?s)shop_data.*shop +1 .* ago +protected`)

	p.run(h, 0, "minictl compose down --confirm shop")
	wantMatch(t, "a prune", p.run(h, 0, "minictl volume prune -af"), `^Deleted Volumes:\nstaging_data\n\n`)
	wantMatch(t, "its volume", p.run(h, 1, "minictl volume rm shop_data"), `(?s)shop is protected, and volume shop_data.*--confirm shop`)
	p.run(h, 0, "minictl volume rm --confirm shop shop_data")
}

func wantPreviewGone(l *lab.Lab, h *lab.Host, p *appFolder) {
	p.t.Helper()
	l.Eventually(time.Minute, func() error {
		left := p.run(h, 0, "minictl service ls; minictl network ls; minictl volume ls; minictl env ls -q -p pr-1")
		if strings.Contains(left, "pr-1") || strings.Contains(left, "SESSION_SECRET") {
			return fmt.Errorf("the preview has left\n%s", left)
		}
		return nil
	})
}

// TestPreviewWaitsForAHost lets a preview expire while a host is down that has never run it.
func TestPreviewWaitsForAHost(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", fmt.Sprintf(teamFile, ""))
	const deploy = "SESSION_SECRET=tulip minictl deploy -p pr-1"

	h2.KillDaemon()
	l.Eventually(patient, func() error {
		if state := h1.MustMinictl("node", "inspect", "--format", "{{.Status.State}}", "host2"); state != "down\n" {
			return errf("host2 is %s", state)
		}
		return nil
	})
	p.run(h1, 0, deploy+" --expires 1h && "+deploy+" --expires 1s")
	l.Eventually(time.Minute, func() error {
		if list := h1.MustMinictl("stack", "ls"); !regexp.MustCompile(`pr-1 +0 .*expired; waits`).MatchString(list) {
			return errf("the stacks are\n%s", list)
		}
		return nil
	})

	wantMatch(t, "a lasting stack", p.run(h1, 1, deploy), `(?s)removed preview.*minictl compose -p pr-1 down -v`)
	p.run(h1, 0, "minictl compose -p pr-1 down -v")
	wantMatch(t, "the free name", p.run(h1, 0, deploy+" && minictl stack ls"), `pr-1 +1 .* ago *\n`)
}

// TestTeamKeepsItsData makes a team's mistakes on two hosts, from the one that does not lead.
func TestTeamKeepsItsData(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", fmt.Sprintf(teamFile, "x-copies: {every: 1h}"))

	p.run(h2, 0, "minictl env set SESSION_SECRET=tulip && minictl deploy && minictl env set SESSION_SECRET=rose && minictl deploy")
	p.run(h2, 0, "minictl env set SESSION_SECRET=tulip")
	const revives = `shop_web gets back the SESSION_SECRET of release 1`
	wantMatch(t, "a dry run", p.run(h2, 0, "minictl deploy --dry-run"), `WARNING: `+revives+`.*\nNote: .*--confirm shop`)
	wantMatch(t, "a revoked key", p.run(h2, 1, "minictl compose up -d --yes --confirm other"), revives)
	wantMatch(t, "a rollback", p.run(h2, 1, "minictl stack rollback"), revives)
	wantMatch(t, "a service's rollback", p.run(h2, 1, "minictl service rollback shop_web"), revives)
	wantMatch(t, "by hand", p.run(h2, 1, "minictl service update --env-rm SESSION_SECRET shop_web"), `shop_web loses its SESSION_SECRET`)
	wantMatch(t, "at a terminal", p.run(h2, 0, "echo shop | script -qec 'minictl deploy' /dev/null"), `To go on, type shop`)

	p.write("broken.yaml", "services: {web: {command: 'false', deploy: {update_config: {monitor: 1m}}}}") // 1ms may end before the exit
	const broken = "minictl deploy -f compose.yaml -f broken.yaml"
	wantMatch(t, "an automatic rollback", p.run(h2, 1, "minictl env set SESSION_SECRET=aster && "+broken), `rolled back`)
	wantMatch(t, "an empty name", p.run(h2, 1, "minictl deploy -p ''"), `-p is empty, so this deploy goes to shop`)

	p.run(h2, 0, "minictl stack protect")
	p.write("local.yaml", "services: {web: {env_file: local.env}}")
	p.write("local.env", "SESSION_SECRET=tulip")
	wantMatch(t, "staging", p.run(h2, 1, "minictl deploy -f compose.yaml -f local.yaml --env-file local.env -p staging"),
		`staging_web gets the same SESSION_SECRET as stack shop.*\n.*--confirm shop`)

	p.write("worker.yaml", "services: {worker: {image: busybox, scale: 0}}")
	p.run(h2, 0, "minictl deploy -f compose.yaml -f worker.yaml")
	wantMatch(t, "a forgotten file", p.run(h2, 1, "minictl deploy --prune"), `is protected, and service shop_worker would be removed`)
	p.run(h2, 0, "minictl deploy --prune --confirm shop")

	p.run(h2, 0, "echo 1 | minictl secret create key - && minictl service update --secret-add key shop_web && echo 2 | minictl secret update key -")
	wantMatch(t, "the history", p.run(h2, 0, "minictl stack history"), `update secret key\n.*update shop_web: .*secret`)

	p.run(h2, 0, "minictl env set -p pr-1 SESSION_SECRET=lily && minictl deploy -p pr-1 --expires 1d")
	wantMatch(t, "the preview", p.run(h2, 0, "minictl stack ls"), `pr-1 .* expires in 2\d hours`)
	wantMatch(t, "its copies", p.run(h2, 0, "minictl volume copies"), `pr-1_data +host. +none +0 *\n`)
	p.run(h2, 1, "SESSION_SECRET=iris "+broken+" -p pr-2 --expires 1d")
	l.Eventually(time.Minute, func() error {
		if status, _, _ := h1.Minictl("cluster", "status"); !regexp.MustCompile(`(?s)All is well.*pr-2_web`).MatchString(status) {
			return fmt.Errorf("with a broken preview, the status is\n%s", status)
		}
		return nil
	})
	p.run(h2, 0, "minictl compose -p pr-2 down -v")
	wantMatch(t, "a shorter life", p.run(h2, 0, "minictl deploy -p pr-1 --expires 1s"), `Plan for pr-1: no changes`)
	wantPreviewGone(l, h1, p)
	wantPreviewGone(l, h2, p)

	p.run(h2, 0, "minictl compose exec -T web sh -c 'echo last-order > /data/row'")
	wantMatch(t, "its copies", p.run(h2, 1, "minictl volume copy shop_data && minictl volume copies rm -f shop_data"), `shop is protected, and copies`)
	p.run(h2, 0, "minictl volume copies rm -f --confirm shop shop_data && minictl stack unprotect")
	wantMatch(t, "an empty name", p.run(h2, 1, `minictl compose -p "$PREVIEW" down -v`), `-p is empty, so nothing was removed`)
	wantMatch(t, "a no", p.run(h2, 1, "echo n | script -qec 'minictl compose down -v' /dev/null"), `volume shop_data on host. would be deleted`)
	wantMatch(t, "down -v", p.run(h2, 0, "minictl compose down -v"), `(?s)^Target: shop on .*shop_data on host.  Copied.*shop_data on host.  Removed.*copies of shop_data stay on host.*volume copies rm shop_data`)
	wantMatch(t, "the last copy", p.run(h2, 0, "minictl volume export --copy shop_data | tar -xO"), `last-order`)

	t.Log("a manager without a quorum")
	p.run(h2, 0, "minictl env set -p blog SESSION_SECRET=rose && minictl deploy -p blog && minictl compose -p blog stop")
	l.Partition(h1, h2)
	for _, command := range []string{"env get -p blog SESSION_SECRET", "deploy -p blog --dry-run", "compose -p blog stop"} {
		wantMatch(t, command, p.run(h2, 1, "minictl "+command), `host1`)
	}
	wantMatch(t, "a list", p.run(h2, 0, "COMPOSE_PROJECT_NAME=blog minictl compose ps -a 2>&1"), `(?s)blog.*this manager has no quorum`)
}

// team is the three checkouts of docs/teams.md. Each has its own home, key and shell.
type team struct {
	*appFolder
	laptop *lab.Host
	keys   string // the server's authorized_keys
}

// as returns the script that types a line in somebody's checkout. The shell's variables last.
func (w team) as(who, line string) string {
	return fmt.Sprintf(`export HOME="$PWD/%[1]s" USER=%[1]s && export PATH="$HOME/bin:$PATH" DOCKER_CONFIG="$HOME/.docker" && `+
		`. ~/variables && cd ~/checkout && { %[2]s; } && export -p > ~/variables`, who, line)
}

func newTeam(t *testing.T, compose string) team {
	t.Helper()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init")
	server := filepath.Dir(sshd.Start(t, l, h, "2222"))
	w := team{newAppFolder(t, "team"), l.Client("laptop"), filepath.Join(server, "user.pub")}

	for _, who := range []string{"ana", "ben", "ci"} {
		w.write(who+"/variables", "")
		w.write(who+"/.gitconfig", "[user]\nname = "+who+"\nemail = "+who+"@example.com\n[init]\ndefaultBranch = main\n")
		w.write(who+"/bin/ssh", fmt.Sprintf("#!/bin/sh\nPATH=${PATH#*:} exec ssh -F none -o HostName=%s -p 2222 -o HostKeyAlias=host1 "+
			"-o UserKnownHostsFile=$HOME/.ssh/known_hosts -o IdentitiesOnly=yes -i $HOME/.ssh/id_ed25519 \"$@\"\n", h.Addr()))
	}
	w.write("ana/variables", "export MINICTL_HOST=ssh://root@host1")
	w.write("ci/variables", fmt.Sprintf(`export GITHUB_ACTOR=ana DEPLOY_KEY="$(cat %s/user)" KNOWN_HOSTS="host1 $(cat %[1]s/host.pub)"`, server))
	for name, text := range map[string]string{
		"compose.yaml": compose, "index.html": "1", ".gitignore": ".env\n*.pub\n", ".env": "DOMAIN=shop.internal\r\nSESSION_SECRET=tulip\r\n",
		"Dockerfile": "FROM busybox\nCOPY index.html /www/\nSTOPSIGNAL SIGKILL\nCMD httpd -f -p 8000 -h /www\n",
	} {
		w.write("ana/checkout/"+name, text)
	}

	w.run(w.laptop, 0, fmt.Sprintf(`chmod +x */bin/ssh && mkdir ana/.ssh ben/.ssh && cp %s/user ana/.ssh/id_ed25519 &&
		echo "host1 $(cat %[1]s/host.pub)" | tee ana/.ssh/known_hosts > ben/.ssh/known_hosts &&
		ssh-keygen -q -t ed25519 -N '' -C ben@laptop -f ben/.ssh/id_ed25519 && cp ben/.ssh/id_ed25519.pub ana/checkout/ben.pub`, server))
	w.run(w.laptop, 0, w.as("ana", `git init -q && git add . && git commit -qm Begin && git clone -q --bare . ../../origin &&
		git remote add origin ../../origin && git push -qu origin main && git clone -q ../../origin ../../ben/checkout &&
		git clone -q ../../origin ../../ci/checkout`))
	return w
}

// TestTeamsManual types docs/teams.md from two checkouts and a job.
func TestTeamsManual(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	text, err := os.ReadFile("../../docs/teams.md")
	if err != nil {
		t.Fatal(err)
	}
	script := page.Parse(regexp.MustCompile(`(?m)^(ana|ben|ci)\$ `).ReplaceAllString(string(text), "> $1 "), "> ")
	w := newTeam(t, script.Files["compose.yaml"])

	// What happens between the page's lines, before the first that begins so, and what the page does not show.
	before := map[string]string{
		"git commit": w.as("ana", "echo 2 > index.html"),
		"mkdir":      w.as("ci", "git pull -q && echo 3 > index.html && git commit -qam 'Add a coupon' && git push -q"),
	}
	unshown := map[string]string{
		"minictl stack ls":           `pr-12 +1 .* expires in [23] days`,
		"minictl stack history shop": `(?s)variables ~SESSION_SECRET.*ana \(CI\) +\w{12} +main: Add a coupon.*main: Fix the cart`,
	}
	inLab := strings.NewReplacer(".example.com", ".internal", ".ssh/authorized_keys", w.keys)
	for _, step := range script.Steps {
		who, line, _ := strings.Cut(step.Line, " ")
		for start, event := range before {
			if strings.HasPrefix(line, start) {
				w.run(w.laptop, 0, event)
			}
		}

		code := 0
		if strings.Contains(strings.Join(step.Shown, " "), "may be an accident") || step.Section == "When somebody leaves" && who == "ben" {
			code = 1
		}
		out := w.run(w.laptop, code, w.as(who, inLab.Replace(line)))
		if err := step.Check(out); err != nil {
			t.Error(err)
		}
		if strings.Contains(out, "tulip") {
			t.Errorf("%s shows the secret:\n%s", line, out)
		}
		wantMatch(t, line, out, unshown[line])
	}
}
