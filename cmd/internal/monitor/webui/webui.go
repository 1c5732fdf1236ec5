// Package webui serves the cluster's status page: problems first, then hosts, paths, services, containers and networks. The
// page is read-only, loads no external resources and works without JavaScript; with JavaScript it updates in place. All
// text from users and containers is escaped.
package webui

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"html/template"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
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
	tmpl := template.Must(template.New("page").Funcs(template.FuncMap{"ago": ago}).Parse(pageHTML))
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
	Paths      paths
	Containers []row
	Silent     []overview.Host // up, but without a report
	Pictures   []picture
	Idle       []network.Summary // user-defined networks without containers
	BuiltIn    []builtIn
}

// row is a container and its host.
type row struct {
	overview.Container
	Host     string
	HostDown bool
	Bad      bool
	Age      string // of its state
}

// builtIn is a built-in network with its number of containers.
type builtIn struct {
	network.Summary
	Containers int
}

func show(cfg Config, v overview.View) content {
	c := content{View: v, Version: cfg.Version, Style: template.CSS(style), Script: template.JS(script)} //nolint:gosec // our own files
	on := map[string]int{}
	for _, h := range v.Hosts {
		if h.Silent != "" && h.Report == nil {
			c.Silent = append(c.Silent, h)
		}
		for _, x := range h.Containers() {
			r := row{Container: x, Host: h.Name, HostDown: !h.Up(), Bad: !h.Up() || x.Bad(v.At)}
			r.Image, _, _ = strings.Cut(x.Image, "@")
			if h.Up() {
				r.Age = ago(v.At, x.Since)
			}
			c.Containers = append(c.Containers, r)
			for _, e := range x.Networks {
				on[e.Network]++
			}
		}
	}

	slices.SortStableFunc(c.Containers, func(a, b row) int { // containers that need attention come first
		if a.Bad != b.Bad {
			return map[bool]int{true: -1, false: 1}[a.Bad]
		}
		return strings.Compare(a.Name, b.Name)
	})

	skip := map[string]bool{}
	for _, n := range v.Networks {
		switch {
		case cfg.BuiltIn(n):
			skip[n.ID] = true
			c.BuiltIn = append(c.BuiltIn, builtIn{n, on[n.ID]})
		case on[n.ID] == 0:
			c.Idle = append(c.Idle, n)
		}
	}

	for _, h := range v.Hosts { // other hosts' built-in networks have their own IDs, so match them by name
		for _, x := range h.Containers() {
			for _, e := range x.Networks {
				if cfg.BuiltIn(network.Summary{Network: network.Network{Name: e.Name}}) {
					skip[e.Network] = true
				}
			}
		}
	}

	c.Paths, c.Pictures = showPaths(v), draw(v, skip)
	return c
}

// Title returns the page title. The verdict comes first because tabs are narrow.
func (c content) Title() string {
	mark := map[string]string{"": "✓", api.SeverityWarning: "!", api.SeverityError: "✗"}[c.Worst()]
	title := mark + " " + c.Verdict
	if self := c.Self(); self != "" {
		title += " · " + self
	}
	return title
}

// ago formats the time since at. It is coarse so that the page, and with it the ETag, seldom changes.
func ago(now, at time.Time) string {
	d := now.Sub(at)
	switch {
	case at.IsZero():
		return ""
	case d < time.Minute:
		return "just now"
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", int(d.Hours()))
	default:
		return fmt.Sprintf("%d days", int(d.Hours()/24))
	}
}
