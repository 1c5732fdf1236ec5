package webui

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/testing/browser"
)

func TestFoundLineOpensWithItsSurroundings(t *testing.T) {
	view := look(t, shop, 0, nil)
	page := New(Config{
		Log: slog.New(slog.DiscardHandler), BuiltIn: func(network.Summary) bool { return false },
		Look:  func(context.Context) overview.View { return view },
		Stats: func(context.Context, api.StatsRequest) (api.Stats, error) { return api.Stats{}, nil },
	})

	type entry struct{ Time, Replica, Text string }
	found := entry{"2026-01-02T03:04:05.000000006Z", "2@host1", "Error: boom"}
	trace := entry{found.Time, found.Replica, "    at <b>handle</b>"}
	mux := http.NewServeMux()
	mux.Handle("/{$}", page)
	mux.HandleFunc("/logs", func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		_ = json.NewEncoder(w).Encode(found)
		if (entry{query.Get("around"), query.Get("replica"), query.Get("text")}) == found {
			_ = json.NewEncoder(w).Encode(trace)
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	p := browser.Start(t).Open(t, server.URL+"/?service=shop_web", browser.Screen{Width: 1280, Height: 900})
	var got string
	p.Eval(`(async () => {
		document.getElementById("search").value = "boom";
		await followLogs();
		const around = document.querySelector("#lines .around");
		const filled = new Promise((resolve) => new MutationObserver(resolve).observe(around, { childList: true }));
		document.querySelector("#lines summary").click();
		await filled;
		return around.textContent;
	})()`, &got)
	if !strings.Contains(got, found.Text) || !strings.HasSuffix(got, trace.Text) {
		t.Errorf("the lines around it are %q", got)
	}
}
