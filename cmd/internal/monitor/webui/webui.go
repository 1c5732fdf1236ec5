// Package webui serves the cluster's status page: problems first, then hosts, services by stack, other containers, volumes,
// networks and paths. The page is read-only, loads no external resources and works without JavaScript; with JavaScript it
// updates in place. All text from users and containers is escaped.
package webui

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"encoding/hex"
	"html/template"
	"log/slog"
	"net/http"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

//go:embed page.html
var pageHTML string

//go:embed page.css
var style string

//go:embed page.js
var script string

// Config is what the page needs.
type Config struct {
	Log     *slog.Logger
	Version string
	Look    func(context.Context) overview.View
	// BuiltIn reports whether minictl created a network itself. Such networks are listed last.
	BuiltIn func(network.Summary) bool
}

// New returns the page's handler. Its content security policy allows only the page's own script.
func New(cfg Config) http.Handler {
	funcs := template.FuncMap{
		"ago": ago, "count": count, "few": firstFew, "some": some, "image": image, "shorten": shorten, "spans": spans,
		"cores": cores, "size": size, "commit": commit,
	}
	tmpl := template.Must(template.New("page").Funcs(funcs).Parse(pageHTML))
	sum := sha256.Sum256([]byte(script))
	policy := "default-src 'none'; style-src 'unsafe-inline'; connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; " +
		"form-action 'none'; script-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var b bytes.Buffer
		if err := tmpl.Execute(&b, show(cfg, cfg.Look(r.Context()))); err != nil {
			cfg.Log.Error("render web page", "err", err)
			http.Error(w, "the page could not be rendered; see the daemon's log", http.StatusInternalServerError)
			return
		}

		h := w.Header()
		h.Set("Content-Type", "text/html; charset=utf-8")
		h.Set("Cache-Control", "no-store")
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")

		sum := sha256.Sum256(b.Bytes())
		tag := `"` + hex.EncodeToString(sum[:12]) + `"`
		h.Set("ETag", tag)
		if r.Header.Get("If-None-Match") == tag { // the script polls every two seconds
			w.WriteHeader(http.StatusNotModified)
			return
		}

		if _, err := w.Write(b.Bytes()); err != nil {
			cfg.Log.Debug("web page not sent", "err", err)
		}
	})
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
	Networks   networks
	Paths      paths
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
		View: v, Version: cfg.Version, Style: template.CSS(style), Script: template.JS(script), //nolint:gosec // our own files
		Routes: showRoutes(v), Volumes: showVolumes(v), Networks: showNetworks(v, cfg.BuiltIn), Paths: showPaths(v),
	}

	for _, incident := range problem.Incidents(v.Findings) {
		c.First = append(c.First, finding{incident, problem.Describe(incident.Finding), ago(v.At, incident.Since)})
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
	if self := c.Self(); self != "" {
		title += " · " + self
	}
	return title
}
