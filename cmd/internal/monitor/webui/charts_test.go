package webui

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/testing/browser"
)

// TestMarkOfAnExit checks that a mark has its last lines as plain text, if minictl dashboard adds them, and is listed without them too.
func TestMarkOfAnExit(t *testing.T) {
	now := time.Now().UTC()
	exit := api.StatsEvent{Kind: api.EventExit, Time: now.Add(-20 * time.Minute), Replica: "shop_web.1", Text: "shop_web.1 exited with code 1"}
	values := slices.Repeat([]*float32{new(float32(5))}, 60)
	metric := api.StatsMetric{Mean: 5, Peak: 5, Means: values, Peaks: values}
	web := api.StatsSubject{Kind: api.StatsService, Name: "shop_web", Metrics: map[string]api.StatsMetric{"CPU": metric, "Memory": metric}}
	stats := api.Stats{Since: now.Add(-time.Hour), Until: now, Step: time.Minute, Subjects: []api.StatsSubject{web}, Events: []api.StatsEvent{exit}}
	view := look(t, shop, 0, nil)
	page := New(Config{
		Log: slog.New(slog.DiscardHandler), BuiltIn: func(network.Summary) bool { return false },
		Look:  func(context.Context) overview.View { return view },
		Stats: func(context.Context, api.StatsRequest) (api.Stats, error) { return stats, nil },
	})

	lines := []string{"Error: <b>boom</b>", "    at handle (/app/server.js:3:9)"}
	mux := http.NewServeMux()
	mux.Handle("/{$}", page)
	mux.Handle("/secret/{$}", page)
	mux.HandleFunc("/secret/exits", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode([]map[string]any{{"Time": exit.Time, "Replica": exit.Replica, "Log": lines}})
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	b := browser.Start(t)
	for path, want := range map[string]string{"/": exit.Text, "/secret/": exit.Text + strings.Join(lines, "\n")} {
		p := b.Open(t, server.URL+path+"?service=shop_web", browser.Screen{Width: 1280, Height: 900})
		var got string
		p.Eval(`loadCharts().then(() => document.getElementById("events").textContent)`, &got)
		if !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
		if *folder != "" && path != "/" {
			p.Eval(`document.querySelector("#events summary").click()`, nil)
			write(t, filepath.Join(*folder, "exit.png"), p.Picture(true))
		}
	}
}
