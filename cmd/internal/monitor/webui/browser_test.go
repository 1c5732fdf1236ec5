package webui

import (
	"context"
	"flag"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/testing/browser"
)

var folder = flag.String("pictures", "", "write a picture of each case to this folder")

// serve shows what view holds at the moment.
func serve(t *testing.T, view *atomic.Pointer[overview.View]) string {
	t.Helper()
	s := httptest.NewServer(New(Config{
		Log: slog.New(slog.DiscardHandler), Version: "0.2.0", Look: func(context.Context) overview.View { return *view.Load() },
		BuiltIn: func(n network.Summary) bool { return n.Name == "bridge" },
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestBrowser checks in a real browser that the page fits every screen and that names cannot inject markup.
func TestBrowser(t *testing.T) {
	b := browser.Start(t)
	phone, wide := browser.Screen{Width: 360, Height: 740, Scale: 2}, browser.Screen{Width: 1280, Height: 900}
	dark, plain, half := wide, phone, browser.Screen{Width: 800, Height: 900}
	dark.Dark, plain.NoScript = true, true

	nastyTitle := "✗ 1 container unhealthy, 1 service lacks replicas, 2 other problems · " + strings.Repeat("h", 63)
	for _, tt := range []struct {
		name   string
		made   func(time.Time) *cluster
		later  func(*cluster)
		screen browser.Screen
		title  string // if empty, the case runs only for its picture
	}{
		{"down", shop, host3Dies, wide, "✗ 1 of 3 hosts down, 1 service lacks replicas · host1"},
		{"dark", shop, host3Dies, dark, ""},
		{"phone", shop, host3Dies, phone, "✗ 1 of 3 hosts down, 1 service lacks replicas · host1"},
		{"plain", shop, host3Dies, plain, ""},
		{"half", shop, degraded, half, ""},
		{"healthy", shop, warned, wide, ""},
		{"degraded", shop, degraded, wide, ""},
		{"drained", shop, drained, wide, "✗ 1 service lacks replicas · host1"},
		{"daemon", shop, daemonStops, wide, ""},
		{"busy", busy, nil, wide, ""},
		{"busy-down", busy, databasesDie, wide, ""},
		{"busy-phone", busy, databasesDie, phone, ""},
		{"empty", empty, nil, wide, "✓ All is well: no containers running · host1"},
		{"nasty", nasty, nil, wide, nastyTitle},
		{"nasty-phone", nasty, nil, phone, nastyTitle},
		{"crowded", crowded, nil, wide, "✓ All is well: 50 hosts up, 500 containers running · host01"},
		{"crowded-phone", crowded, nil, phone, ""},
	} {
		if tt.title == "" && *folder == "" {
			continue
		}

		t.Run(tt.name, func(t *testing.T) {
			v := look(t, tt.made, 12*time.Minute, tt.later)
			var view atomic.Pointer[overview.View]
			view.Store(&v)
			p := b.Open(t, serve(t, &view), tt.screen)
			if *folder != "" {
				write(t, filepath.Join(*folder, tt.name+".png"), p.Picture(!strings.HasPrefix(tt.name, "crowded")))
			}

			if tt.screen.NoScript {
				return
			}
			if *folder != "" && strings.HasPrefix(tt.name, "crowded") {
				for _, part := range []string{"paths", "networks"} {
					p.Eval(`document.getElementById("`+part+`").scrollIntoView()`, nil)
					write(t, filepath.Join(*folder, tt.name+"-"+part+".png"), p.Picture(false))
				}
			}

			p.Eval(`document.querySelectorAll("details").forEach(fold => fold.open = true)`, nil)
			if *folder != "" && !strings.HasPrefix(tt.name, "crowded") && !strings.HasPrefix(tt.name, "busy") {
				write(t, filepath.Join(*folder, tt.name+"-unfolded.png"), p.Picture(true))
			}

			var width int // of the page, or of a row that the list of services would clip
			p.Eval(`Math.max(document.documentElement.scrollWidth, document.querySelector(".tree")?.scrollWidth ?? 0)`, &width)
			if width > tt.screen.Width {
				t.Errorf("the page is %d wide, the screen %d", width, tt.screen.Width)
			}

			var title string
			p.Eval("document.title", &title)
			if tt.title != "" && title != tt.title {
				t.Errorf("title %q, want %q", title, tt.title)
			}
		})
	}
}

// TestLive checks that the page updates without a reload and keeps what the reader has opened or closed.
func TestLive(t *testing.T) {
	before, after := look(t, shop, 0, nil), look(t, shop, time.Minute, host3Dies)
	var view atomic.Pointer[overview.View]
	view.Store(&before)
	p := browser.Start(t).Open(t, serve(t, &view), browser.Screen{Width: 1280, Height: 900})
	p.Eval(`window.mark = true; for (const id of ["service-id-shop_web", "stack-watch"]) document.getElementById(id).firstElementChild.click()`, nil)
	view.Store(&after)

	var seen struct {
		Verdict, Live      string
		Mark, Open, Closed bool
	}

	p.Eval(`new Promise(done => {
		const look = () => document.title.includes("hosts down") && done({
			verdict: document.querySelector("h1").textContent, live: document.getElementById("live").textContent,
			mark: window.mark, open: document.getElementById("service-id-shop_web").open, closed: !document.getElementById("stack-watch").open });
		new MutationObserver(look).observe(document, {subtree: true, childList: true, characterData: true});
		look();
	})`, &seen)

	if seen.Verdict != after.Verdict || !seen.Mark || !seen.Open || !seen.Closed {
		t.Errorf("%+v", seen)
	}
}

func write(t *testing.T, path string, b []byte) {
	t.Helper()
	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}
}
