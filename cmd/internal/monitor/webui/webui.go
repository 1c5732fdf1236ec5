// Package webui serves the cluster's status page: problems and sites first, then charts, hosts, services by stack, other containers,
// volumes, backups, networks, paths and notes. Each service has a page of its own. The pages are read-only and load no external resources.
// With JavaScript they draw the charts and update in place. All text from users and containers is escaped.
//
// Everything is served at one path, and the query selects it. So minictl dashboard can relay the page below any prefix.
package webui

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// The directory uplot has the unchanged files of uPlot 1.6.32, from its package on npm.
//
//go:embed *.html *.css *.js uplot
var files embed.FS

func concatenate(names ...string) string {
	var all strings.Builder
	for _, name := range names {
		content, _ := files.ReadFile(name) // they are embedded
		all.Write(content)
	}
	return all.String()
}

// Config is what the page needs.
type Config struct {
	Log     *slog.Logger
	Version string
	Look    func(context.Context) overview.View
	// HasLogin is set if only the API's users reach the page. Anyone else learns neither where the backups are, nor commits' subjects.
	HasLogin bool
	// Stats, Stack and Backups are nil on a witness.
	Stats   func(context.Context, api.StatsRequest) (api.Stats, error)
	Stack   func(ctx context.Context, name string) api.Stack
	Backups func(context.Context) (api.BackupStatus, error)
	// BuiltIn reports whether minictl created a network itself. Such networks are listed last.
	BuiltIn func(network.Summary) bool
}

type handler struct {
	Config
	template *template.Template
	style    template.CSS
	script   template.JS
	policy   string
}

// New returns the page's handler. Its content security policy allows only the page's own script.
func New(cfg Config) http.Handler {
	funcs := template.FuncMap{
		"ago": ago, "count": plural.Count, "few": firstFew, "some": some, "image": image, "shorten": shorten, "spans": spans,
		"cores": cores, "size": size, "commit": commit,
	}
	script := concatenate("uplot/uPlot.iife.min.js", "page.js", "charts.js", "logs.js")
	sum := sha256.Sum256([]byte(script))
	return &handler{
		Config:   cfg,
		template: template.Must(template.New("page.html").Funcs(funcs).ParseFS(files, "*.html")),
		style:    template.CSS(concatenate("uplot/uPlot.min.css", "page.css", "charts.css")), //nolint:gosec // our own files
		script:   template.JS(script),                                                        //nolint:gosec // our own files
		policy: "default-src 'none'; style-src 'unsafe-inline'; connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; " +
			"form-action 'none'; script-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'",
	}
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Security-Policy", h.policy)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Referrer-Policy", "no-referrer")

	if r.URL.Query().Has("stats") && h.Stats != nil {
		h.serveStats(w, r)
	} else {
		h.servePage(w, r)
	}
}

func (h *handler) serveStats(w http.ResponseWriter, r *http.Request) {
	stats, err := h.Stats(r.Context(), statsRequest(r.URL.Query(), time.Now()))
	if err != nil {
		http.Error(w, apierror.Sentence(err), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(stats) // the browser may have gone
}

// statsRequest reads the charts' period: a length up to now, or a zoom between two Unix times.
func statsRequest(query url.Values, now time.Time) api.StatsRequest {
	length, _ := time.ParseDuration(query.Get("stats")) // an empty period is refused
	req := api.StatsRequest{Since: now.Add(-length), Service: query.Get("service"), Series: true}

	since, sinceErr := strconv.ParseInt(query.Get("since"), 10, 64)
	until, untilErr := strconv.ParseInt(query.Get("until"), 10, 64)
	if sinceErr == nil && untilErr == nil {
		// Only whole minutes that are over have figures.
		req.Since = time.Unix(min(since, now.Add(-time.Minute).Unix()), 0)
		req.Until = time.Unix(until+59, 0).Truncate(time.Minute)
	}
	return req
}

func (h *handler) servePage(w http.ResponseWriter, r *http.Request) {
	view := h.Look(r.Context())
	if !h.HasLogin {
		view.Findings = withoutRepository(view.Findings)
	}

	c := show(h.Config, view)
	c.addReleases(r.Context(), h.Config)
	c.Page = showService(c, r.URL.Query().Get("service"))
	if c.Page == nil {
		c.Backups = showBackups(r.Context(), h.Config, c.View)
	}
	if isRefresh := r.URL.Query().Has("parts"); !isRefresh {
		c.Style = h.style
		c.Script = h.script
	}

	var page bytes.Buffer
	if err := h.template.Execute(&page, c); err != nil {
		h.Log.Error("render web page", "err", err)
		http.Error(w, "the page could not be rendered; see the daemon's log", http.StatusInternalServerError)
		return
	}

	sum := sha256.Sum256(page.Bytes())
	tag := `"` + hex.EncodeToString(sum[:12]) + `"`
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("ETag", tag)
	if r.Header.Get("If-None-Match") == tag { // the script polls every two seconds
		w.WriteHeader(http.StatusNotModified)
		return
	}
	_, _ = w.Write(page.Bytes()) // the browser may have gone
}

// content is what the template shows.
type content struct {
	overview.View
	Version    string
	Style      template.CSS
	Script     template.JS
	First      []finding
	Further    []finding       // folded away
	Silent     []overview.Host // up, but without a fresh report
	Stacks     []stack
	Containers containers // of none of the services
	Routes     routes
	Volumes    volumes
	Backups    *backups // nil where they are not known
	Networks   networks
	Paths      paths
	Notes      []finding
	HasCharts  bool
	Page       *servicePage // nil on the first page
}

// finding is a problem and how long it has lasted.
type finding struct {
	problem.Incident
	Text problem.Text
	Age  string
}

// maxFindings is how many findings stand above the rest of the page.
const maxFindings = 5

func show(cfg Config, v overview.View) content {
	c := content{
		View: v, Version: cfg.Version, HasCharts: cfg.Stats != nil && !v.OnWorker(),
		Routes: showRoutes(v), Volumes: showVolumes(v), Networks: showNetworks(v, cfg.BuiltIn), Paths: showPaths(v),
	}

	for _, incident := range problem.Incidents(v.Findings) {
		if !v.OnWorker() {
			incident.Finding = incident.SeenFrom("")
		}
		shown := finding{incident, problem.Describe(incident.Finding), ago(v.At, incident.Since)}
		if incident.IsProblem() {
			c.First = append(c.First, shown)
		} else {
			c.Notes = append(c.Notes, shown)
		}
	}
	if len(c.First) > maxFindings+1 { // a fold of one would save nothing
		c.First, c.Further = c.First[:maxFindings], c.First[maxFindings:]
	}

	for _, h := range v.Hosts {
		if h.Silent != "" {
			c.Silent = append(c.Silent, h)
		}
	}

	var others []row
	c.Stacks, others = stacks(v, rows(v))
	c.Containers = fold("earlier", others)
	return c
}

// RiskSentences says what the hosts' failures would stop.
func (c content) RiskSentences() []string { return api.DescribeRisks(c.Risks(), false) }

// Title returns the page title. The verdict comes first because tabs are narrow.
func (c content) Title() string {
	mark := map[string]string{"": "✓", api.SeverityWarning: "!", api.SeverityError: "✗"}[c.Worst()]
	title := mark + " " + c.Verdict
	if c.Page != nil {
		title = c.Page.Name
	}
	if self := c.Self(); self != "" {
		title += " · " + self
	}
	return title
}
