package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/cli/cli/command/formatter/tabwriter"
	"github.com/mattn/go-runewidth"
)

// ps is put together as docker does it.
func ps(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 10, 1, 3, ' ', 0)
	for _, row := range [][]string{
		{"CONTAINER ID", "IMAGE", "COMMAND", "CREATED", "STATUS", "PORTS", "NAMES"},
		{"0d1f2e3c4b5a", "nginx:1.29", `"/docker-entrypoint.…"`, "2 hours ago", "Up 2 hours (unhealthy)", "0.0.0.0:8080->80/tcp, [::]:8080->80/tcp", "web"},
		{"1d1f2e3c4b5a", "容器/映像:latest", `"sleep 6000"`, "2 hours ago", "Exited (0) 1 hour ago", "", "job"},
	} {
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// TestFit keeps what matters of a table on a terminal of any width, and all where there is room.
func TestFit(t *testing.T) {
	plain := func(_, text string) string { return text }
	whole := ps(t)
	fit := func(width int) string {
		l, ok := parseTable(whole)
		if !ok {
			t.Fatal("no table")
		}
		l.fit(width, []string{"COMMAND", "CREATED"})
		return l.render(plain)
	}

	if got := fit(200); got != whole {
		t.Errorf("changed without need:\n%s", got)
	}

	want := `CONTAINER ID   IMAGE              STATUS                   PORTS          NAMES
0d1f2e3c4b5a   nginx:1.29         Up 2 hours (unhealthy)   8080->80/tcp   web
1d1f2e3c4b5a   容器/映像:latest   Exited (0) 1 hour ago                   job
`
	if got := fit(80); got != want {
		t.Errorf("80 columns:\n%swant\n%s", got, want)
	}

	for width := 52; width < 140; width++ {
		for line := range strings.Lines(fit(width)) {
			if n := runewidth.StringWidth(strings.TrimSuffix(line, "\n")); n > width {
				t.Errorf("%d columns on %d: %s", n, width, line)
			}
		}
	}
}

// TestColors marks states, and takes nothing for a table that is none.
func TestColors(t *testing.T) {
	l, _ := parseTable(ps(t))
	got := l.render(func(color, text string) string { return "<" + color + text + ">" })
	for _, want := range []string{"<31Up 2 hours (unhealthy)>   0.0", "<33Exited (0) 1 hour ago>    "} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	for _, text := range []string{"", "web\ndb\n", "Some words and more\n"} {
		if _, ok := parseTable(text); ok {
			t.Errorf("%q is no table", text)
		}
	}
}
