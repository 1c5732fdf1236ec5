package webui

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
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
	cfg := configOf(look(t, shop, 0, nil))
	cfg.Stats = func(context.Context, api.StatsRequest) (api.Stats, error) { return stats, nil }
	page := New(cfg)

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
		if path == "/" {
			continue
		}

		p.Eval(`document.querySelector("#events summary").click()`, nil)
		wantText(t, p, `loadCharts().then(() => "open after a refresh: " + document.querySelector("#events details").open)`, "true")
		savePicture(t, p, "exit")
	}
}

func TestZoomByTouchChangesLegendsAndEventsAndIsKept(t *testing.T) {
	cfg := configOf(look(t, shop, 0, nil))
	cfg.Stats = func(_ context.Context, req api.StatsRequest) (api.Stats, error) {
		stats := api.Stats{Since: req.Since, Until: req.Until, Step: time.Minute}
		values := slices.Repeat([]*float32{new(float32(5))}, 60)
		metric := api.StatsMetric{Mean: 7, Peak: 9, Means: values, Peaks: values}
		if isZoom := !req.Until.IsZero(); !isZoom {
			stats.Until = time.Now()
			stats.Events = []api.StatsEvent{{Kind: "release", Time: req.Since, Text: "Release 1"}}
			metric.Mean = 5
		}
		metrics := map[string]api.StatsMetric{"CPU": metric, "Memory": metric}
		stats.Subjects = []api.StatsSubject{{Kind: api.StatsService, Name: "shop_web", Metrics: metrics}}
		return stats, nil
	}
	p := browser.Start(t).Open(t, listen(t, New(cfg), nil), desktop)
	const charts = `document.getElementById("charts").innerText`
	await(p, `plots[0]?.status === 1 && `+charts+`.includes("5 % / 9 %")`)
	wantText(t, p, charts, "Release 1")

	p.Eval(`{
		const over = plots[0].over;
		const { left, width } = over.getBoundingClientRect();
		for (const [type, share] of [["pointerdown", 0.5], ["pointermove", 0.6], ["pointerup", 0.75]]) {
			over.dispatchEvent(new PointerEvent(type, { pointerType: "touch", clientX: left + share * width }));
		}
	}`, nil)
	wantText(t, p, `Math.round((zoom[1] - zoom[0]) / 60) + " min"`, "15 min")
	await(p, charts+`.includes("7 % / 9 %") && events.childElementCount === 0`)

	// A second window gets a copy of the tab's storage, as a link's target in the same tab has it.
	wantText(t, p, `new Promise((done) => {
		const tab = open("?service=shop_web");
		tab.addEventListener("load", () => {
			const label = tab.document.getElementById("zoom").textContent;
			tab.close();
			done("" + (label === document.getElementById("zoom").textContent));
		});
	})`, "true")

	p.Eval(`document.getElementById("zoom").click()`, nil)
	await(p, charts+`.includes("Release 1")`)
}
