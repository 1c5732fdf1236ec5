package webui

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

// row is a container and its host.
type row struct {
	overview.Container
	Short   string // a replica's name without its task's ID
	Service string // name; empty for a container of no service
	Host    overview.Host
	Label   label
	Age     string // of its state
	Off     bool   // it has stopped, or its host is down
}

// label is a state in a word or two.
type label struct {
	Text  string
	Class string // ok, busy, warning or error; empty for a state that is neither good nor bad
}

// rows returns all hosts' containers: those that need attention first, and those that have stopped last.
func rows(v overview.View) (out []row) {
	for _, h := range v.Hosts {
		for _, c := range h.Containers() {
			r := row{Container: c, Short: shortName(c, h), Host: h, Off: !h.Up() || stopped(c)}
			r.Service, _ = c.Replica()
			r.Label = state(c, v)
			if h.Up() || stopped(c) {
				r.Age = ago(v.At, c.Since)
			} else {
				r.Label, r.Why = outage(h), ""
			}
			out = append(out, r)
		}
	}

	slices.SortStableFunc(out, func(a, b row) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), byName(a.Short, b.Short), b.Since.Compare(a.Since))
	})
	return out
}

func (r row) rank() int {
	switch {
	case r.Label.Class == "error":
		return 0
	case r.Off:
		return 2
	}
	return 1
}

// stopped reports whether a container does not run, and is not about to by its restart policy.
func stopped(c overview.Container) bool { return c.State == "exited" || c.State == "created" }

// state describes a container as its host has reported it.
func state(c overview.Container, v overview.View) label {
	l := label{Text: c.State}
	if c.State == "exited" && c.ExitCode != 0 {
		l.Text += " (" + strconv.Itoa(c.ExitCode) + ")"
	}
	if c.Health != "" {
		l.Text += ", " + c.Health
	}

	switch {
	case c.Bad(v.At), c.State == "restarting":
		l.Class = "error"
	case c.Health == "starting":
		l.Class = "busy"
	case c.State == "running":
		l.Class = "ok"
	}
	return l
}

// outage describes what is on a host that is down.
func outage(h overview.Host) label {
	if h.OnlyDaemon {
		return label{"daemon is down", "warning"}
	}
	return label{"host is down", "error"}
}

// shortName returns web.1, or web.HOST, for a replica that has no name of its own.
func shortName(c overview.Container, on overview.Host) string {
	service, slot := c.Replica()
	switch {
	case service == "" || c.Task != "" && c.Task != c.Name:
		return c.Name
	case slot == on.ID:
		return service + "." + on.Name
	}
	return service + "." + slot
}

// containers is a list with a fold.
type containers struct {
	ID      string // of the fold
	Listed  []row
	Earlier []row // replicas that have stopped, or went down with their host
}

// fold puts old replicas aside.
func fold(id string, all []row) containers {
	c := containers{ID: id}
	for _, r := range all {
		if r.Service != "" && (r.State == "exited" || !r.Host.Up() && !r.Host.OnlyDaemon) {
			c.Earlier = append(c.Earlier, r)
		} else {
			c.Listed = append(c.Listed, r)
		}
	}
	return c
}

// lastRun is fold for a service whose replicas have all stopped: it lists the newest of each.
func lastRun(id string, all []row) containers {
	c := containers{ID: id}
	for _, r := range all {
		if slices.ContainsFunc(all, func(o row) bool { return o.Short == r.Short && o.Since.After(r.Since) }) {
			c.Earlier = append(c.Earlier, r)
		} else {
			c.Listed = append(c.Listed, r)
		}
	}
	return c
}
