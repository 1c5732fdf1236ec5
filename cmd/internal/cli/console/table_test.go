package console

import (
	"io"
	"strings"
	"testing"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/cli/streams"
	"github.com/mattn/go-runewidth"
	"github.com/moby/moby/api/types/container"
)

var ps = [][]string{
	{"CONTAINER ID", "IMAGE", "COMMAND", "CREATED", "STATUS", "PORTS", "NAMES"},
	{"0d1f2e3c4b5a", "nginx:1.29", `"/docker-entrypoint.…"`, "2 hours ago", "Up 2 hours (unhealthy)", "0.0.0.0:8080->80/tcp, [::]:8080->80/tcp", "web"},
	{"1d1f2e3c4b5a", "容器/映像:latest", `"sleep 6000"`, "2 hours ago", "Exited (0) 1 hour ago", "", "job"},
}

// piped returns the table that a pipe gets.
func piped(t *testing.T, rows [][]string) string {
	t.Helper()
	var b strings.Builder
	if err := (&Console{Out: streams.NewOut(&b)}).Table(rows, false); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// TestFit keeps what matters of a table on a terminal of any width, and all where there is room.
func TestFit(t *testing.T) {
	plain := func(_, text string) string { return text }
	whole := piped(t, ps)
	fit := func(width int) string {
		l := newListing(ps)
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

// TestColors marks states.
func TestColors(t *testing.T) {
	got := newListing(ps).render(func(color, text string) string { return "<" + color + text + ">" })
	for _, want := range []string{"<31Up 2 hours (unhealthy)>   0.0", "<33Exited (0) 1 hour ago>    "} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

// TestListFitsATerminal has docker's formatter write a list with a size column, whose format has both spellings of a tab.
func TestListFitsATerminal(t *testing.T) {
	t.Setenv("NO_COLOR", "1")
	var b strings.Builder
	c := &Console{Out: streams.NewOut(&b)}
	c.Out.SetIsTerminal(true)

	all := []container.Summary{{ID: "0d1f2e3c4b5a", Image: "nginx", Status: "Up 2 hours", Names: []string{"/" + strings.Repeat("n", 60)}}}
	err := c.List(ListOptions{}, "", func(out io.Writer, format string) error {
		f := formatter.Context{Output: out, Format: formatter.NewContainerFormat(format, false, true)}
		return formatter.ContainerWrite(ForList(f), all)
	}, "COMMAND", "CREATED")

	want := `CONTAINER ID   IMAGE     STATUS       PORTS     NAMES                                                          SIZE
0d1f2e3c4b5a   nginx     Up 2 hours             nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn   0B
`
	if err != nil || b.String() != want {
		t.Errorf("%v, got\n%swant\n%s", err, b.String(), want)
	}
}
