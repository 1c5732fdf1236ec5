// Package page is the web page that shows how all hosts do: what is wrong first, then hosts, services, containers and
// networks. It reads and never writes, needs nothing from elsewhere, and is whole without JavaScript; with it, what changes is
// replaced in place. What users and containers wrote is text here and nothing else.
package page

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
	"github.com/minictl/minictl/cmd/internal/overview"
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
	// BuiltIn tells networks that no user has made; they come last.
	BuiltIn func(network.Summary) bool
}

// New gives the page. Browsers run its own script and no other, whatever a name might smuggle in.
func New(cfg Config) http.Handler {
	tmpl := template.Must(template.New("page").Funcs(template.FuncMap{"ago": ago}).Parse(pageHTML))
	sum := sha256.Sum256([]byte(script))
	policy := "default-src 'none'; style-src 'unsafe-inline'; connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'; " +
		"script-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var b bytes.Buffer
		if err := tmpl.Execute(&b, show(cfg, cfg.Look(r.Context()))); err != nil {
			cfg.Log.Error("web page not made", "err", err)
			http.Error(w, "the page could not be made; the daemon's log has the details", http.StatusInternalServerError)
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
		if r.Header.Get("If-None-Match") == tag { // the script asks every few seconds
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
	Containers []row
	Silent     []overview.Host // up, but telling nothing
	Pictures   []picture
	Idle       []network.Summary // the user's, without containers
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

// builtIn is a network that no user has made, and who is on it.
type builtIn struct {
	network.Summary
	Containers int
}

func show(cfg Config, v overview.View) content {
	c := content{View: v, Version: cfg.Version, Style: template.CSS(style), Script: template.JS(script)} //nolint:gosec // our own files
	on := map[string]int{}
	for _, h := range v.Hosts {
		if h.Silent != "" && h.Facts == nil {
			c.Silent = append(c.Silent, h)
		}
		for _, x := range h.Containers() {
			r := row{Container: x, Host: h.Name, HostDown: !h.Up(), Bad: !h.Up() || x.Bad(v.At)}
			if h.Up() {
				r.Age = ago(v.At, x.Since)
			}
			c.Containers = append(c.Containers, r)
			for _, e := range x.Networks {
				on[e.Network]++
			}
		}
	}

	slices.SortStableFunc(c.Containers, func(a, b row) int { // what needs a look comes first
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

	for _, h := range v.Hosts { // those that other hosts have by themselves have no ID that is known here
		for _, x := range h.Containers() {
			for _, e := range x.Networks {
				if cfg.BuiltIn(network.Summary{Network: network.Network{Name: e.Name}}) {
					skip[e.Network] = true
				}
			}
		}
	}

	c.Pictures = draw(v, skip)
	return c
}

// Title is the browser tab's text: what matters comes first, since tabs are narrow.
func (c content) Title() string {
	mark := map[string]string{"": "✓", api.SeverityWarning: "!", api.SeverityError: "✗"}[c.Worst()]
	title := mark + " " + c.Verdict
	if self := c.Self(); self != "" {
		title += " · " + self
	}
	return title
}

// ago is how long something has been so, coarsely: a page that says the same need not be sent again.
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
