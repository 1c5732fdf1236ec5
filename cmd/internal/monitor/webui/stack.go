package webui

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// maxUnfolded is the number of services up to which stacks are open although all is well with them.
const maxUnfolded = 20

// stack is the services of one stack, or those of none.
type stack struct {
	Name     string
	Services []service
	Open     bool
	Release  *release  // the last; nil unless minictl deploy has made the stack
	History  []release // the newest first
	Expiry   moment    // of a preview

	Usage *api.StackUsage // nil for the services of no stack
}

// release is one of a stack's releases.
type release struct {
	api.Release
	Age       moment
	IsRunning bool
}

// Label shows the release's state.
func (r release) Label() label {
	switch {
	case r.IsRunning:
		return label{"running", "ok"}
	case !r.State.Ended():
		return label{string(r.State), "busy"}
	case r.State == api.ReleaseFailed || r.State == api.ReleaseRolledBack:
		return label{string(r.State), api.SeverityWarning}
	}
	return label{Text: string(r.State)}
}

// Reason says why the release has failed. The page has no login, so that is without a health check's output.
func (r release) Reason() string { return api.PlainTaskError(r.Error) }

// service is a row of a stack.
type service struct {
	overview.Service
	Short      string // without the stack's name
	Label      label
	Data       []string // where its volumes are
	Runs       string   // of a scheduled job: the last and the next
	Containers containers
}

// stacks groups the services: stacks in trouble first, and services without a stack last. It returns the containers that are of
// none of them, too.
func stacks(v overview.View, all []row) (out []stack, others []row) {
	of := map[string][]row{}
	for _, s := range v.Services {
		of[s.Name] = nil
	}
	for _, r := range all {
		if replicas, known := of[r.Service]; known {
			of[r.Service] = append(replicas, r)
		} else {
			others = append(others, r)
		}
	}

	in := map[string][]service{}
	for _, s := range v.Services {
		row := service{Service: s, Short: s.Name, Label: serviceLabel(s), Data: data(s.Name, v.Volumes)}
		if rest, ok := strings.CutPrefix(s.Name, s.Stack+"_"); ok && s.Stack != "" {
			row.Short = rest
		}
		row.Containers = fold("earlier-"+s.ID, of[s.Name])
		if j := s.Schedule; j != nil {
			row.Runs = j.Schedule + ": " + j.Summary(v.At)
		}
		if s.Done() {
			row.Containers = lastRun("earlier-"+s.ID, of[s.Name])
		}
		in[s.Stack] = append(in[s.Stack], row)
	}

	for name, services := range in {
		s := stack{Name: name, Services: services, Expiry: future(v.At, v.Policies[name].Expires)}
		if usage, ok := v.StackUsage[name]; ok {
			s.Usage = &usage
		}
		if r, ok := v.Releases[name]; ok {
			s.Release = &release{Release: r, Age: past(v.At, r.Time)}
		}

		class := s.Label().Class
		quiet := class == "ok" || class == ""
		s.Open = !quiet || len(v.Services) <= maxUnfolded || len(in) == 1
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b stack) int { return cmp.Or(cmp.Compare(a.rank(), b.rank()), byName(a.Name, b.Name)) })
	return out, others
}

func serviceLabel(s overview.Service) label {
	counted := fmt.Sprintf("%d of %d", s.Serving+s.Completed, s.Wanted)
	switch {
	case s.Schedule != nil:
		return jobLabel(s)
	case s.Severity() != "":
		return label{counted, s.Severity()}
	case s.Done():
		return label{Text: "done"}
	case s.Stopped:
		return label{Text: "stopped"}
	case s.Wanted == 0:
		return label{Text: "scaled to 0"}
	case s.Update != "":
		return label{counted, "busy"}
	case s.Completed > 0:
		return label{fmt.Sprintf("%d done, %d to go", s.Completed, s.Serving), "busy"}
	}
	return label{counted, "ok"}
}

func jobLabel(s overview.Service) label {
	switch j := s.Schedule; {
	case j.Failed():
		return label{"failed", s.Severity()}
	case j.Paused():
		return label{j.State(), s.Severity()}
	}
	return label{s.Schedule.State(), cmp.Or(s.Severity(), "ok")}
}

// Label sums up the stack's services.
func (s stack) Label() label {
	n := map[string]int{}
	done := 0
	for _, service := range s.Services {
		n[service.Label.Class]++
		if service.Done() {
			done++
		}
	}

	switch {
	case n[api.SeverityError] > 0:
		return label{fmt.Sprintf("%d in trouble", n[api.SeverityError]+n[api.SeverityWarning]), api.SeverityError}
	case n[api.SeverityWarning] > 0:
		return label{fmt.Sprintf("%d in trouble", n[api.SeverityWarning]), api.SeverityWarning}
	case n["busy"] > 0:
		return label{"in progress", "busy"}
	case n["ok"] > 0:
		return label{"up", "ok"}
	case done == len(s.Services):
		return label{Text: "done"}
	}
	return label{Text: "stopped"}
}

func (s stack) rank() int {
	switch class := s.Label().Class; {
	case class == api.SeverityError:
		return 0
	case class == api.SeverityWarning:
		return 1
	case s.Name != "":
		return 2
	}
	return 3
}

// Hosts returns the hosts on which the stack's replicas serve.
func (s stack) Hosts() []string {
	on := map[string]bool{}
	for _, service := range s.Services {
		for _, r := range service.Replicas {
			if r.State == servicestatus.Serving {
				on[r.Host] = true
			}
		}
	}
	return slices.SortedFunc(maps.Keys(on), byName)
}

// Load sums up the loads of the stack's services.
func (s stack) Load() (sum overview.Load) {
	for _, service := range s.Services {
		sum = sum.Plus(service.Load)
	}
	return sum
}

// figure is a cell with a stack's use of one resource.
type figure struct {
	Name, Text string
	Caveat     string
}

// Figures formats the stack's Usage.
func (s stack) Figures() []figure {
	without := func(hosts []string) string {
		if len(hosts) == 0 {
			return ""
		}
		return "without the share of " + some(hosts)
	}

	u := s.Usage
	disk := figure{"disk", u.DiskText(size), without(u.DiskMissingHosts)}
	if u.DiskIsOld {
		disk.Caveat = cmp.Or(disk.Caveat, "measured more than an hour ago")
	}
	return []figure{{"CPU", u.CoresText(cores), without(u.MissingHosts)}, {"memory", u.MemoryText(size), without(u.MissingHosts)}, disk}
}

// Ports returns the ports that the stack opens on every host.
func (s stack) Ports() (out []string) {
	for _, service := range s.Services {
		out = append(out, service.Ports...)
	}
	return out
}

// setback is the replicas of a service that need attention for the same reason.
type setback struct {
	Replicas []string
	What     string
	Why      string
}

// Setbacks explains the service's state.
func (s service) Setbacks() (out []setback) {
	for _, r := range s.Troubled() {
		t := setback{What: "not updated", Why: r.Reason}
		if r.Unhealthy {
			t.What = "unhealthy"
		} else if r.Missing() {
			t.What = string(r.State)
		} else if r.CrashLooping {
			t.What = "failing again and again"
		} else if r.OutOfMemory {
			t.What = "running out of memory"
		} else if r.NotListening {
			t.What = "not answering a route"
		}

		i := slices.IndexFunc(out, func(o setback) bool { return o.What == t.What && o.Why == t.Why })
		if i < 0 {
			i, out = len(out), append(out, t)
		}

		name := s.Short + strings.TrimPrefix(r.Name, s.Name)
		if r.Host != "" && !s.Global {
			name += " on " + r.Host
		}
		out[i].Replicas = append(out[i].Replicas, name)
	}
	return out
}
