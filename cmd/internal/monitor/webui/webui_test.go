package webui

import (
	"context"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

func get(v overview.View, header http.Header) *httptest.ResponseRecorder {
	h := New(Config{
		Log: slog.New(slog.DiscardHandler), Version: "0.2.0", Look: func(context.Context) overview.View { return v },
		BuiltIn: func(n network.Summary) bool { return n.Name == "bridge" },
	})
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	if header != nil {
		r.Header = header
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

var tag = regexp.MustCompile(`<[^>]*>`)

// words returns the page's text, folded or not.
func words(v overview.View) string {
	_, body, _ := strings.Cut(get(v, nil).Body.String(), "<body>")
	body, _, _ = strings.Cut(body, "<script>")
	return strings.Join(strings.Fields(html.UnescapeString(tag.ReplaceAllString(body, " "))), " ")
}

// TestPage checks what the page says, and in which order. It is complete without JavaScript.
func TestPage(t *testing.T) {
	for name, tt := range map[string]struct {
		later       func(*cluster)
		says, never []string
	}{
		"healthy": {says: []string{
			"minictl on host1", "All is well: 3 hosts up, 8 containers running",
			"host1 this host up manager, leader 4 12 % of 4 cores 38 % of 8GiB 39 % of 100GiB",
			"If host1 fails, shop_db and proxy stop; watch_grafana restarts on another host.", "If host3 fails, shop_search stops.",
			"Services 6",
			"shop 4 services up 102 % 2.5 GiB 6.0 GiB host1, host2, host3 8080→80 release 12 deployed 3 h ago by ana@laptop · commit 5e1f0c2",
			"db 1 of 1 34 % 1.3 GiB host1 volume shop_pgdata on host1",
			"127.0.0.1:5432→5432 only where it runs postgres:17", "migrate done ran on host2",
			"web 3 of 3 63 % 420 MiB host1, host2, host3 8080→80 shop:2.4", "shop_web.1 running 3 h host1 shop:2.4@4c0ffee5ba11",
			"3 earlier replicas", "shop_web.1 exited", "minictl service logs shop_web", "watch 2 services up",
			"Other containers 2", "proxy running 26 h host1 80→80 443→443 traefik:3.5 backup exited 7 h host1 4c0ffee5ba11 Volumes 4",
			"shop_pgdata in use host1 shop_db.1 (bound) , backup (stopped) 5 minutes ago on host2", "1 unused volume", "scratch idle host2 none",
			"Networks", "shop_back 10.0.2.0/24", "shop_db.1 10.0.2.17", "Built-in networks", "Paths 3", "host1 and host2 encrypted direct 12 ms 0 %",
		}, never: []string{"sha256", "0000000", " 5432→5432"}},

		"down": {later: host3Dies, says: []string{
			"1 of 3 hosts down, 1 service lacks replicas", "Host host3 is down; it was running 2 containers. (for 12 min)",
			"1 consequence Service shop_search has 0 of 1",
			"host3 down manager last heard 12 min ago 192.168.66.13", "shop 4 services 1 in trouble ≥97 % ≥1.7 GiB ≥4.0 GiB host1, host2",
			"search 0 of 1 volume shop_index on host3 opensearch:3 search.1 waiting : volume shop_index is on host3, which is down",
			"web 3 of 3 63 % 420 MiB host1, host2 ×2", "4 earlier replicas", "shop_web.3 host is down host3", "shop_index host is down host3", "Paths 1",
		}, never: []string{"running 3 h host3", "running 26 h host3"}},

		"daemon": {later: daemonStops, says: []string{
			"host3 daemon down", "search 1 of 1 host3", "shop_search.1 daemon is down host3", "web 3 of 3 ≥42 % ≥280 MiB",
			"shop_index daemon is down",
		}, never: []string{"host is down"}},

		"drained": {later: drained, says: []string{"up drained manager", "db 0 of 1", "shop_pgdata host is drained host1 shop_db.1 (bound)"}},

		"degraded": {later: degraded, says: []string{
			"minictl --node host1 logs proxy", "warning The update of service watch_grafana has stalled.",
			"Service watch_grafana has paused its update: No such image: grafana/grafana:13@4c0ffee5ba11.",
			"web 1 of 3", "web.1 on host1, web.2 on host2 failing : task: non-zero exit (3)", "prometheus 1 of 1 rolled back",
			"proxy running, unhealthy 12 min",
		}, never: []string{"sha256"}},
	} {
		text := words(look(t, shop, 12*time.Minute, tt.later))
		for _, never := range tt.never {
			if strings.Contains(text, never) {
				t.Errorf("%s: the page says %q: %s", name, never, text)
			}
		}

		for _, want := range tt.says {
			_, rest, found := strings.Cut(text, want)
			if !found {
				t.Errorf("%s: %q is not in the rest of the page: %s", name, want, text)
				break
			}
			text = rest
		}
	}
}

// TestManyStacks checks that only stacks in trouble are open, and come first, and that the networks stay legible.
func TestManyStacks(t *testing.T) {
	c := show(Config{BuiltIn: func(network.Summary) bool { return false }}, look(t, busy, 0, databasesDie))

	var order []string
	for _, s := range c.Stacks {
		order = append(order, s.Name+map[bool]string{true: "!"}[s.Open])
	}
	if got := strings.Join(order, " "); !strings.HasPrefix(got, "blog! crm! mail! photos! status! wiki! auth billing ") || !strings.HasSuffix(got, "vault ") {
		t.Error(got)
	}

	if len(c.First) != 1 || len(c.First[0].Effects) != 6 || len(c.Networks.Pictures) != 21 {
		t.Errorf("%d and %d findings, %d pictures", len(c.First), len(c.Further), len(c.Networks.Pictures))
	}
}

func TestManyFindingsAreFolded(t *testing.T) {
	c := show(Config{}, overview.View{Findings: make([]api.Finding, maxFindings+2)})
	if len(c.First) != maxFindings || len(c.Further) != 2 {
		t.Errorf("%d and %d findings", len(c.First), len(c.Further))
	}
}

// TestReplicasOfOthers checks replicas that lack something: the usual name or, as on a worker, the service.
func TestReplicasOfOthers(t *testing.T) {
	v := look(t, shop, 0, func(c *cluster) {
		c.containers("shop_db", func(x *overview.Container) { x.Name = "postgres" })
		c.services = c.services[1:]
	})

	services, others, _ := strings.Cut(words(v), "Other containers 5")
	if !strings.Contains(services, "postgres running") || !strings.Contains(services, "shop_search.1 running") ||
		!strings.Contains(others, "3 earlier replicas") {
		t.Errorf("%s\n%s", services, others)
	}
}

func TestImage(t *testing.T) {
	for ref, want := range map[string]string{
		"nginx": "nginx", "nginx:1@" + digits: "nginx:1", "host:5000/nginx@" + digits: "host:5000/nginx@4c0ffee5ba11", digits: "4c0ffee5ba11",
	} {
		if got := image(ref); got != want {
			t.Errorf("%s: %s, want %s", ref, got, want)
		}
	}
}

// TestManyPairs checks that a large cluster's notable pairs are listed, and the others summed up.
func TestManyPairs(t *testing.T) {
	text := words(look(t, crowded, 0, nil))
	for _, want := range []string{
		"Paths 1225 Between Traffic Way Round trip Loss host11 and host21 encrypted direct 30 ms 3 % host49 and host50 encrypted via host01 97 ms",
		"1210 more pairs: 1210 encrypted, 0 relayed, 0 down; at most 91 ms and 0 % loss.",
	} {
		if !strings.Contains(text, want) {
			_, section, _ := strings.Cut(text, "Paths")
			t.Errorf("the page lacks %q: %.1200s", want, section)
		}
	}
}

// TestHostile checks that names are escaped.
func TestHostile(t *testing.T) {
	w := get(look(t, nasty, 0, nil), nil)
	if n := strings.Count(w.Body.String(), "<script"); n != 1 { // the page's own
		t.Errorf("%d scripts", n)
	}
	if strings.Contains(w.Body.String(), "<img") {
		t.Error("a name has become an image")
	}
	if p := w.Header().Get("Content-Security-Policy"); !regexp.MustCompile(`^default-src 'none'.*script-src 'sha256-[^ ]+'$`).MatchString(p) {
		t.Error(p)
	}
}

// TestUnchanged checks that a client with the current ETag gets no body.
func TestUnchanged(t *testing.T) {
	v := look(t, shop, 0, nil)
	first := get(v, nil)
	v.At = v.At.Add(2 * time.Second)
	if w := get(v, http.Header{"If-None-Match": first.Header()["Etag"]}); w.Code != http.StatusNotModified || w.Body.Len() > 0 {
		t.Errorf("%d, %d bytes", w.Code, w.Body.Len())
	}
	v.Verdict = "News"
	if w := get(v, http.Header{"If-None-Match": first.Header()["Etag"]}); w.Code != http.StatusOK {
		t.Error(w.Code)
	}
}

// BenchmarkPage makes the page of 50 hosts and 500 containers.
func BenchmarkPage(b *testing.B) {
	v := crowded(time.Now()).overview().Look(b.Context())
	for b.Loop() {
		get(v, nil)
	}
	b.ReportMetric(float64(get(v, nil).Body.Len()), "bytes")
}

// TestEarlierRuns checks that a one-shot service shows its last run, and folds those of earlier deploys.
func TestEarlierRuns(t *testing.T) {
	text := words(look(t, shop, 0, func(c *cluster) {
		exited(c.replica("host1", "shop_migrate.1", "shop:2.3", time.Now().Add(-72*time.Hour), nil))
	}))

	if !regexp.MustCompile(`shop_migrate.1 exited 3 h host2 \S+ 1 earlier replica [\w ]+ shop_migrate.1 exited 3 days host1`).MatchString(text) {
		t.Error(text)
	}
}

func TestCommandsAreCode(t *testing.T) {
	v := look(t, shop, 0, degraded)
	v.Status.Summary = []string{"Run `minictl <b>`."}

	page := get(v, nil).Body.String()
	for _, want := range []string{"see <code>minictl service ps watch_prometheus</code>", "Run <code>minictl &lt;b&gt;</code>."} {
		if !strings.Contains(page, want) || strings.Contains(words(v), "`") {
			t.Errorf("no %q, or a backtick, in\n%s", want, words(v))
		}
	}
}

// Nothing is lost of a sentence but the backticks around its commands.
func FuzzSpans(f *testing.F) {
	for _, seed := range []string{"", "run `a` or `b`.", "a ` alone", "```"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		var again strings.Builder
		for _, s := range spans(text) {
			if s.Code {
				s.Text = "`" + s.Text + "`"
			}
			again.WriteString(s.Text)
		}

		if again.String() != text {
			t.Errorf("%q has become %q", text, again.String())
		}
	})
}
