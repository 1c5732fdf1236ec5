package webui

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

func get(v overview.View, header http.Header) *httptest.ResponseRecorder {
	h := New(Config{
		Log: slog.New(slog.DiscardHandler), Version: "1.0", Look: func(context.Context) overview.View { return v },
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

// TestPage checks that problems come first and that the page is complete without JavaScript.
func TestPage(t *testing.T) {
	w := get(look(t, shop, 12*time.Minute, host3Dies), nil)
	_, body, _ := strings.Cut(w.Body.String(), "<body>")
	text := strings.Join(strings.Fields(tag.ReplaceAllString(body, " ")), " ")
	from := 0
	for _, want := range []string{
		"minictl on host1", "1 of 3 hosts down, 1 container unhealthy, 1 service lacks replicas",
		"Host host3 is down; it was running 2 containers. (for 12 min)",
		"Container search is unhealthy: curl: (7) Failed to connect to localhost port 9200. (for 20 min) on host2: minictl logs search",
		"Hosts", "host1 (this host) up voter, leader 3 39 % 39 % of 100GiB", "host3 down seen 12 min ago",
		"Paths 1", "host1 and host2 encrypted direct 12 ms 0 %",
		"Services 1", "shop 2 of 3 shop.3 waiting : no suitable node",
		"Containers 9", "cache host3 is down host3 valkey:9", "proxy running 26 h host1 traefik:3.5 80→80 443→443",
		"Networks", "back 10.0.2.0/24", "search 10.0.2.5", "metrics 10.0.3.0/24", "Built-in networks", "bridge",
	} {
		i := strings.Index(text[from:], want)
		if i < 0 {
			t.Fatalf("the page lacks %q behind %q", want, text[:from])
		}
		from += i
	}
}

// TestManyPairs checks that a large cluster's notable pairs are listed, and the others summed up.
func TestManyPairs(t *testing.T) {
	text := strings.Join(strings.Fields(tag.ReplaceAllString(get(look(t, crowded, 0, nil), nil).Body.String(), " ")), " ")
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
