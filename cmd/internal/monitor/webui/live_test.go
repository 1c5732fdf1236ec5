package webui

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/testing/browser"
)

var desktop = browser.Screen{Width: 1280, Height: 900}

// configOf returns the configuration of a daemon that has one view, and no figures.
func configOf(view overview.View) Config {
	return Config{
		Log: slog.New(slog.DiscardHandler), HasLogin: true, BuiltIn: func(network.Summary) bool { return false },
		Look:  func(context.Context) overview.View { return view },
		Stats: func(context.Context, api.StatsRequest) (api.Stats, error) { return api.Stats{}, nil },
	}
}

// listen serves the page, and the logs if there is a handler for them.
func listen(t *testing.T, page http.Handler, logs http.HandlerFunc) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle("/{$}", page)
	if logs != nil {
		mux.Handle("/logs", logs)
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL + "/"
}

// await returns when a JavaScript expression is true.
func await(p *browser.Page, condition string) {
	p.Eval(`new Promise((done) => {
		const look = () => (`+condition+`) && done();
		new MutationObserver(look).observe(document, { subtree: true, childList: true, characterData: true, attributes: true });
		look();
	})`, nil)
}

// refresh has the page poll once more, after the request that may be under way.
func refresh(p *browser.Page) {
	p.Eval(`(async () => {
		while (pollTimer === null) await new Promise((done) => setTimeout(done));
		await refresh();
	})()`, nil)
}

// wantText checks that the value of a JavaScript expression contains some texts.
func wantText(t *testing.T, p *browser.Page, expression string, texts ...string) {
	t.Helper()
	var got string
	p.Eval(expression, &got)
	for _, want := range texts {
		if !strings.Contains(got, want) {
			t.Errorf("%s is %q, without %q", expression, got, want)
		}
	}
}

func savePicture(t *testing.T, p *browser.Page, name string) {
	t.Helper()
	if *folder != "" {
		write(t, filepath.Join(*folder, name+".png"), p.Picture(true))
	}
}

func TestOldStateNeverLooksWell(t *testing.T) {
	onHost1 := look(t, shop, 0, nil)
	onHost2 := look(t, shop, 0, func(c *cluster) { c.status.Self = "id-host2" })
	var daemon atomic.Pointer[http.Handler]
	daemon.Store(new(New(configOf(onHost1))))
	url := listen(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*daemon.Load()).ServeHTTP(w, r) }), nil)
	p := browser.Start(t).Open(t, url, desktop)
	await(p, `live.textContent === "live"`)

	const headlines = `[...document.querySelectorAll("h1")].filter((h) => h.checkVisibility()).map((h) => "<" + h.innerText).join() + ">"`
	daemon.Store(new(http.NotFoundHandler()))
	refresh(p)
	savePicture(t, p, "old")
	var since, got string
	p.Eval(`formatTime(answeredAt)`, &since)
	if p.Eval(headlines, &got); got != "<No answer: this is the state of "+since+">" {
		t.Errorf("the headlines are %s", got)
	}
	wantText(t, p, `document.title`, "✗ No answer since "+since)
	wantText(t, p, `scrollTo(0, 1e6), document.elementFromPoint(640, 5).innerText`, "minictl cluster status")

	daemon.Store(new(New(configOf(onHost2))))
	refresh(p)
	if p.Eval(headlines, &got); got != "<"+onHost2.Verdict+">" {
		t.Errorf("the headlines are %s", got)
	}
	wantText(t, p, `document.title`, "✓ All is well")
	wantText(t, p, `document.querySelector("header").innerText`, "minictl on host2")

	// A computer that wakes up has an old page until the next answer.
	wantText(t, p, `answeredAt -= 3600_000, refresh(), document.title`, "✗ No answer since")
}

func TestRefreshKeepsSelectionAndFocus(t *testing.T) {
	var view atomic.Pointer[overview.View]
	view.Store(new(look(t, shop, 0, nil)))
	p := browser.Start(t).Open(t, serve(t, &view), desktop)
	await(p, `live.textContent === "live"`)
	p.Eval(`document.querySelector("#service-id-shop_db a").focus()`, nil)
	p.Eval(`getSelection().selectAllChildren(document.querySelector("#hosts code"))`, nil)

	view.Store(new(look(t, shop, time.Minute, host3Dies)))
	refresh(p)
	wantText(t, p, `document.getElementById("hosts").innerText`, "last heard")
	wantText(t, p, `getSelection() + " " + document.activeElement.search`, "192.168.66.11:7946 ?service=shop_db")
}

func TestBackupsAreShown(t *testing.T) {
	view := look(t, shop, 0, nil)
	status := api.BackupStatus{
		Repository: "sftp:vault:/shop", Host: "host2", BackupPolicy: api.DefaultBackupPolicy(), Next: view.At.Add(21 * time.Hour),
		Last:    &api.Backup{ID: "1a2b3c4d", Time: view.At.Add(-3 * time.Hour), Volumes: []string{"shop_pgdata", "watch_data"}, Size: 2e9},
		LeftOut: []string{"shop_index: <b>its host</b> is down"},
	}
	status.Problems = []api.Finding{problem.BackupFailed.New("", api.Finding{Cause: "The disk is full."})}

	b := browser.Start(t)
	for _, c := range []struct {
		err  error
		want []string
	}{
		{nil, []string{"3 h ago, 2GB, 1a2b3c4d", "shop_pgdata, watch_data", status.LeftOut[0], "by host2; next in 21 h", status.Repository}},
		{nil, []string{"The last off-site backup has failed"}},
		{apierror.Conflict("not set up"), []string{"None are set up", "minictl backup init"}},
		{context.DeadlineExceeded, []string{"Their state is unknown"}},
	} {
		cfg := configOf(view)
		cfg.Backups = func(context.Context) (api.BackupStatus, error) { return status, c.err }
		p := b.Open(t, listen(t, New(cfg), nil), desktop)
		wantText(t, p, `document.getElementById("backups").innerText`, c.want...)
		if c.err == nil {
			savePicture(t, p, "backups")
		}
	}
}

func TestFailedReleaseKeepsItsReason(t *testing.T) {
	cfg := configOf(look(t, shop, 0, nil))
	failed := api.Release{
		Number: 11, State: api.ReleaseRolledBack, Revision: api.Revision{Commit: "0badc0de", Subject: "Speed up <the> cart"},
		Error: "shop_web: task: non-zero exit (143): dockerexec: unhealthy container: hunter2",
	}
	cfg.Stack = func(context.Context, string) api.Stack {
		return api.Stack{Releases: []api.Release{failed, {Number: 12, State: api.ReleaseDeployed}}}
	}

	p := browser.Start(t).Open(t, listen(t, New(cfg), nil)+"?service=shop_web", desktop)
	wantText(t, p, `document.getElementById("releases").innerText`, "0badc0d Speed up <the> cart", "its health check failed")
	wantText(t, p, `"" + document.documentElement.outerHTML.includes("hunter2")`, "false")
}

func TestPreviewSaysWhenItExpires(t *testing.T) {
	view := look(t, shop, 0, nil)
	view.Policies = map[string]api.StackPolicy{"watch": {Expires: view.At.Add(119 * time.Minute)}}
	url := listen(t, New(configOf(view)), nil)

	b := browser.Start(t)
	p := b.Open(t, url, desktop)
	wantText(t, p, `document.getElementById("stack-watch").innerText`, "preview expires in 2 h")
	wantText(t, p, `"" + document.getElementById("stack-shop").innerText.includes("preview")`, "false")
	wantText(t, b.Open(t, url+"?service=watch_grafana", desktop), `verdict.innerText`, "preview expires in 2 h")
}
