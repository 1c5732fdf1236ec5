package e2e

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// TestOverview looks at three hosts from one of them, by the page, the command line and docker's own, while containers fail and a
// host dies.
func TestOverview(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2, h3 := start(t, l, "host1"), start(t, l, "host2"), start(t, l, "host3")
	join(t, h1, h2)
	h3.MustMinictl(append(joinArgs(t, h1), "192.168.66.11")...)
	h1.MustMinictl("network", "create", "-d", "overlay", "shop")
	h1.MustMinictl("run", "-d", "--name", "web", "-p", "8080:80", "--network", "shop", "httpd")
	h2.MustMinictl("run", "-d", "--name", "store", "--network", "shop", "busybox", "sleep", "6000") // no ID begins with that name
	h3.MustMinictl("run", "-d", "--name", "sick", "--health-cmd", "echo no luck; false", "--health-interval", "100ms", "--health-retries", "1", "busybox", "sleep", "6000")

	// This machine's disk may be nearly full, which is a problem more on any verdict.
	verdict := func(want string) {
		t.Helper()
		l.Eventually(patient, func() error {
			if got := h1.MustMinictl("cluster", "status"); !strings.HasPrefix(got, want) {
				return errf("want %q first in:\n%s", want, got)
			}
			return nil
		})
	}
	verdict("1 container unhealthy")
	wantMatch(t, "status", h1.MustMinictl("cluster", "status"), `\| health check: no luck`)
	l.Eventually(patient, func() error { // a view does not wait long for a host's report
		page := fetch(t, h1, "http://127.0.0.1:7947/")
		if strings.Contains(page, "no luck") {
			t.Fatalf("the page has a health check's output:\n%s", page)
		}
		for _, want := range []string{
			"1 container unhealthy", "Container sick is unhealthy.", ">store</td>", "8080→80", ">shop</text>", ">10.0.",
		} {
			if !strings.Contains(page, want) {
				return errf("the page lacks %q:\n%s", want, page)
			}
		}
		return nil
	})

	app := newAppFolder(t, "blog")
	app.write("compose.yaml", blog)
	app.run(h2, 0, "minictl deploy")
	pageSays(t, l, h1, `blog 2 services up .* db 1 of 1 [\d.]+ % [\d.]+ MiB host2 volume blog_data on host2 `+
		`127\.0\.0\.1:5432→80 only where it runs .* postgres running .* migrate done .* `+
		`Other containers 3 .* blog_data in use host2 blog_db\.1 \(bound\)`)

	fails(t, h1, 1, `No such container: store \(it is on host2\)`, "exec", "store", "true")
	fails(t, h1, 1, `No such container: nobody\n$`, "stop", "nobody")
	l.Eventually(patient, func() error { // until host3 has a report of host2 too
		if _, errOut, code := h3.Docker("logs", "store"); code != 1 || !strings.Contains(errOut, "No such container: store (it is on host2)") {
			return errf("docker logs: %d, %s", code, errOut)
		}
		return nil
	})

	h3.MustMinictl("rm", "-f", "sick")
	l.Eventually(patient, func() error {
		if got := h1.MustMinictl("cluster", "status"); strings.Contains(got, "unhealthy") {
			return errf("what is gone is still wrong:\n%s", got)
		}
		return nil
	})
	h2.Halt()
	verdict("1 of 3 hosts down")
	pageSays(t, l, h1, `Host host2 is down; it was running 2 containers\.`)
	pageSays(t, l, h1, `host2 down .* blog 2 services 1 in trouble \? \? \? release 1 deployed .* db 0 of 1 .* migrate done .* `+
		`blog_data host is down host2`)
}

const blog = `
services:
  migrate:
    image: busybox
    command: "true"
  db:
    image: busybox
    command: httpd -f
    container_name: postgres
    restart: always
    stop_signal: SIGKILL
    ports: ["127.0.0.1:5432:80"]
    volumes: ["data:/data"]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes:
  data:
`

// pageSays waits until the text of a host's page matches.
func pageSays(t *testing.T, l *lab.Lab, h *lab.Host, pattern string) {
	t.Helper()
	l.Eventually(time.Minute, func() error {
		page := fetch(t, h, "http://127.0.0.1:7947/")
		_, body, _ := strings.Cut(page, "<body>")
		text := strings.Join(strings.Fields(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(body, " ")), " ")
		if !regexp.MustCompile(pattern).MatchString(text) {
			return errf("the page does not match %s:\n%s", pattern, text)
		}
		return nil
	})
}
