package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// customerApp serves its version, and its user's name as the database has told it.
const customerApp = `ARG BASE
FROM $BASE
ARG VERSION
ENV VERSION=$VERSION
STOPSIGNAL KILL
ENTRYPOINT ["sh", "-c", "cd /tmp && psql $DATABASE_URL -Atc \"select current_user || ' $VERSION'\" >index.html && exec httpd -f -p 8000"]
`

// TestProjectsManual runs docs/projects.md as it is written, with every image from the lab's registry.
func TestProjectsManual(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newBaseSite(t, lab.New(t))
	postgres := s.registry + "/postgres:18"
	busybox := s.registry + "/busybox:1.37"
	s.publisher.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "servers", "postgres.tar"))
	for local, published := range map[string]string{"postgres": postgres, "busybox": busybox} {
		s.publisher.MustMinictl("tag", local, published)
		s.publisher.MustMinictl("push", published)
	}
	s.write("source/Dockerfile", customerApp)
	publishApp := func(version string) {
		s.publisher.MustMinictl("build", "-q", "--push", "-t", s.registry+"/app:1",
			"--build-arg", "BASE="+postgres, "--build-arg", "VERSION="+version, filepath.Join(s.dir, "source"))
	}
	publishApp("old")

	wantPage := func(customer, want string) {
		t.Helper()
		if got := s.h.MustMinictl("service", "exec", "monitor_probe", "wget", "-qO-", customer+"_web:8000"); got != want {
			t.Errorf("the monitor gets %q from %s, want %q", got, customer, want)
		}
	}
	s.edit = strings.NewReplacer("registry.example.com", s.registry, "postgres:18", postgres, "busybox:1.37", busybox,
		`x-routes: ["`, `x-routes: ["http://`) // these names get no certificates in the lab
	exitCodes := map[string]int{"minictl doctor bolt_web acme_web:8000": 2, "minictl stack rm shared": 1}
	s.follow("projects.md", func(line string) string {
		out := s.run(s.h, exitCodes[line], line)
		switch line {
		case "minictl stack ls":
			publishApp("new")
		case "minictl deploy -f app/compose.yaml -p acme --pull always":
			wantPage("acme", "acme new\n")
			wantPage("bolt", "bolt old\n")
		}
		return out
	})

	wantPage("acme", "acme new\n")
	wantMatch(t, "the stacks that are left", s.h.MustMinictl("stack", "ls", "--format", "{{.Name}}"), `^acme\nmonitor\nshared\n$`)
	wantMatch(t, "the limit after a deploy", s.h.MustMinictl("stack", "limit", "acme"), `(?s)2GiB.*500`)

	renameShared(s)
}

// renameShared follows the advice for a renamed hub, which must keep its data, its customers, its limit and its guard.
func renameShared(s *baseSite) {
	const deploy = "minictl deploy -f common/compose.yaml"
	s.run(s.h, 0, "minictl stack limit shared --memory 1g && mv shared common")
	before, after, _ := strings.Cut(s.run(s.h, 1, "PASSWORD=tulip "+deploy), "after that deploy")
	typeCommands := func(advice string) {
		for _, command := range regexp.MustCompile(`(?m)^ {4,}(minictl .*)$`).FindAllStringSubmatch(advice, -1) {
			s.run(s.h, 0, command[1])
		}
	}
	wantMatch(s.t, "the advice", before, `takes over network data, so add --confirm shared`)
	typeCommands(before)
	s.run(s.h, 0, deploy+" --confirm shared")
	typeCommands(after)

	user := s.h.MustMinictl("service", "exec", "acme_web", "psql", "postgres://acme:for-acme@common_db", "-Atc", "select current_user")
	wantMatch(s.t, "the customer's query", user, `^acme\n$`)
	wantMatch(s.t, "the limit", s.h.MustMinictl("stack", "limit", "common"), `1GiB`)
	wantMatch(s.t, "the removal", s.run(s.h, 1, "minictl stack rm common"), `is used by acme, monitor`)
}
