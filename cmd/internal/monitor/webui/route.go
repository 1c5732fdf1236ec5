package webui

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

// routes is the page's section on routes.
type routes struct {
	Listed, Further []route // those in trouble come first
}

// route is a row of that section.
type route struct {
	api.RouteStatus
	Target, Secured label
}

// maxRoutes is how many routes are listed before the rest is folded.
const maxRoutes = 20

func showRoutes(v overview.View) routes {
	var troubled, fine []route
	for _, r := range v.Routes {
		row := route{r, targetLabel(r), certificateLabel(r, v.At)}
		if r.Ready > 0 && v.RouteFailure(r) != "" {
			row.Target = label{"visitors get errors", "error"}
		}
		if slices.ContainsFunc([]string{row.Target.Class, row.Secured.Class}, func(c string) bool { return c == "error" || c == "warning" }) {
			troubled = append(troubled, row)
		} else {
			fine = append(fine, row)
		}
	}

	all := slices.Concat(troubled, fine)
	n := min(len(all), maxRoutes)
	return routes{all[:n], all[n:]}
}

func targetLabel(r api.RouteStatus) label {
	ready := fmt.Sprintf("%d of %d ready", r.Ready, r.Wanted)
	switch {
	case r.Shadowed != "":
		return label{"shadowed by " + r.Shadowed, "warning"}
	case r.Maintenance:
		return label{"in maintenance", "warning"}
	case r.Redirect != "":
		return label{Text: "redirects to " + r.Redirect}
	case r.Wanted == 0:
		return label{Text: "no replicas"}
	case r.Ready == 0:
		return label{ready, "error"}
	case r.Ready < r.Wanted:
		return label{ready, "warning"}
	}
	return label{ready, "ok"}
}

func certificateLabel(r api.RouteStatus, now time.Time) label {
	c := r.Certificate
	if c == nil {
		return label{"not needed", "dim"}
	}

	out := label{Text: "none yet"}
	if c.Serial != "" {
		out.Text = "until " + c.NotAfter.UTC().Format(time.DateOnly)
	}
	for _, f := range doctor.CheckCertificate(r, now) {
		out.Class = f.Severity
	}
	return out
}

// IsWildcard reports whether the route has no one address to link to.
func (r route) IsWildcard() bool { return strings.Contains(r.Host, "*") }
