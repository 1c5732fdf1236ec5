package overview

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// lastLines is how many lines of a replica's output a finding quotes, not counting the indented ones.
const lastLines = 5

// maxWhy bounds the length of a replica's error in a finding.
const maxWhy = 1000

// Service is one service with its replicas.
type Service struct {
	ID, Name, Image string
	Stack           string   // empty if it is in none
	Temporary       bool     // its stack is a preview
	Ports           []string // open on every host
	HostPorts       []string // open only where a replica runs
	Global          bool
	InProject       bool
	Pinned          bool   // see servicestatus.Service
	Stopped         bool   // by a user
	Update          string // message of an unfinished update
	Paused          bool   // that update waits for the user
	RolledBack      bool   // the last update was undone
	Load            Load   // only in a View from Watch
	servicestatus.Count

	Updated   time.Time     // when a user last changed it
	StopGrace time.Duration // how long a replica may take to stop

	isJob bool
}

// Done reports whether all replicas have done their work.
func (s Service) Done() bool { return s.Completed > 0 && s.Serving == 0 && s.HasAllReplicas() }

// Places returns the hosts on which replicas serve or, once it is Done, ran, each with a count if it has several.
func (s Service) Places() []string {
	n := map[string]int{}
	for _, r := range s.Replicas {
		if r.State == servicestatus.Serving || s.Done() && r.State == servicestatus.Completed {
			n[r.Host]++
		}
	}

	var out []string
	for _, host := range slices.Sorted(maps.Keys(n)) {
		if n[host] > 1 {
			host = fmt.Sprintf("%s ×%d", host, n[host])
		}
		out = append(out, host)
	}
	return out
}

// Troubled returns the replicas that need attention.
func (s Service) Troubled() []servicestatus.Replica {
	return slices.DeleteFunc(slices.Clone(s.Replicas), func(r servicestatus.Replica) bool {
		return r.Reason == "" || !r.Missing() && !r.CrashLooping && !r.OutOfMemory && !r.NotListening && s.Update == ""
	})
}

// Severity returns how bad the service's state is, or "" if all is well.
func (s Service) Severity() string { return s.fault().Severity }

// fault returns the worst that is wrong with the service. It has no severity if all is well.
func (s Service) fault() api.Finding {
	if s.Schedule != nil {
		return s.jobFault()
	}

	r := s.culprit()
	report := func(p *problem.Problem, what string) api.Finding {
		return p.New(s.Name, api.Finding{
			Cause:   "Service " + s.Name + " " + what + because(untrusted.Clip(r.Reason, maxWhy)),
			Service: s.Name, Stack: s.Stack, Task: r.Task,
		})
	}

	wanted := plural.Count(int(s.Wanted), "replica") //nolint:gosec // a few thousand at most
	lack := fmt.Sprintf("has %d of %s", s.Serving+s.Completed, wanted)

	if r.StartCommand != "" {
		return problem.ReplicaStopped.New(s.Name, api.Finding{
			Cause:   "Service " + s.Name + " " + lack + ": a user has stopped " + r.Name + " on " + r.Host + ".",
			Service: s.Name, Stack: s.Stack, Cure: r.StartCommand,
		})
	}

	// Repeated failures come first, so that the problem stays the same while the replica comes and goes.
	switch {
	case r.OutOfMemory && r.StackLimit > 0:
		limit := api.StackLimits{Memory: r.StackLimit}
		f := report(problem.OutOfMemory, fmt.Sprintf("keeps running into its stack's limit of %s on %s", limit, r.Host))
		f.Advice = problem.StackOutOfMemory.Remedy
		f.Cure = raiseLimit(s.Stack, r.StackLimit)
		return f
	case r.OutOfMemory:
		return report(problem.OutOfMemory, "keeps running out of memory on "+r.Host)
	case r.CrashLooping:
		f := report(problem.CrashLoop, "keeps failing on "+r.Host)
		if !s.HasAllReplicas() {
			f = report(problem.CrashLoop, lack)
		}
		if s.InProject {
			f.Advice = "It keeps its files through crashes. If one is in the way, such as a pid file, `minictl service restart " + s.Name + "` discards them."
			// This log goes back to the first crash.
			f.Cure = "minictl stack logs " + untrusted.Word(s.Stack) + " " + s.Name
		}
		return f
	case r.Unhealthy:
		return report(problem.ReplicaUnhealthy, "is unhealthy on "+r.Host)
	case !s.HasAllReplicas():
		f := report(problem.ReplicaMissing, lack)
		f.Cure = cmp.Or(r.UnpauseCommand, f.Cure)
		return f
	case r.NotListening:
		return report(problem.RouteUnanswered, "does not answer all of its routes on "+r.Host)
	case s.Paused:
		return report(problem.UpdateStalled, "has paused its update")
	case r.Reason != "":
		return report(problem.UpdateStalled, "cannot finish its update")
	case s.Global && s.Wanted == 0 && !s.Stopped:
		f := report(problem.ReplicaMissing, "runs nowhere: no active host meets its constraints")
		f.Severity = api.SeverityWarning
		f.Cure = "minictl service inspect --pretty " + s.Name
		return f
	}
	return api.Finding{}
}

// culprit returns the replica that best explains the service's state, if any.
func (s Service) culprit() servicestatus.Replica {
	troubled := s.Troubled()
	if len(troubled) == 0 {
		return servicestatus.Replica{}
	}

	weight := func(r servicestatus.Replica) int {
		switch {
		case r.StartCommand != "": // a user's stop must not hide another replica's failure
			return 1
		case r.OutOfMemory:
			return 5
		case r.CrashLooping:
			return 4
		case r.State == servicestatus.Failing, r.Unhealthy:
			return 3
		case r.State == servicestatus.Starting:
			return 2
		case r.Missing(): // it is not even being tried
			return 6
		}
		return 0
	}
	return slices.MaxFunc(troubled, func(a, b servicestatus.Replica) int { return weight(a) - weight(b) })
}

// withLogs returns the findings with the last output of the tasks that they name. Output may hold secrets, so it is no part
// of a View, which the page shows without a login.
func (o *Overview) withLogs(ctx context.Context, findings []api.Finding) []api.Finding {
	ctx, cancel := context.WithTimeout(ctx, 2*o.askTime())
	defer cancel()

	findings = slices.Clone(findings)
	var wg sync.WaitGroup
	for i, f := range findings {
		if f.Task == "" {
			continue
		}
		wg.Go(func() {
			output := strings.Split(o.cfg.Tail(ctx, f.Task, untrusted.MaxLogLines), "\n")
			findings[i].Log = lastMessages(untrusted.Log(output))
		})
	}

	wg.Wait()
	return findings
}

// lastMessages returns the end of a log. The frames of a stack trace are indented, and must not push out the error above them.
func lastMessages(lines []string) []string {
	messages := 0
	for i, line := range slices.Backward(lines) {
		if !strings.HasPrefix(line, " ") {
			messages++
		}
		if messages == lastLines {
			return lines[i:]
		}
	}
	return lines
}

// readServices returns all services, sorted by name.
func readServices(ctx context.Context, b Services) ([]Service, error) {
	services, err := b.Tally(ctx)
	if err != nil {
		return nil, err
	}

	var out []Service
	for _, s := range services {
		out = append(out, describeService(s))
	}
	slices.SortFunc(out, func(a, b Service) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

func describeService(s servicestatus.Service) Service {
	row := Service{ID: s.ID, Name: s.Spec.Name, Stack: s.Spec.Labels[api.LabelStack], Global: s.Spec.Mode.Global != nil, Count: s.Count}
	row.Temporary = row.Stack != "" && api.IsTemporary(s.Spec.Labels)
	row.isJob = s.Spec.Mode.ReplicatedJob != nil || s.Spec.Mode.GlobalJob != nil
	if c := s.Spec.TaskTemplate.ContainerSpec; c != nil {
		row.Image = c.Image
		row.StopGrace = (&object.Task{Spec: s.Spec.TaskTemplate}).Grace()
		row.InProject = s.Rules().InProject
	}

	for _, p := range s.Options.Ports {
		row.HostPorts = append(row.HostPorts, published(p))
	}
	row.HostPorts = slices.Compact(row.HostPorts) // 0.0.0.0 and :: read the same

	for _, p := range s.Endpoint.Ports {
		text := published(object.HostPort{PortConfig: p.PortConfig})
		if p.PublishMode == swarm.PortConfigPublishModeHost {
			row.HostPorts = append(row.HostPorts, text)
		} else {
			row.Ports = append(row.Ports, text)
		}
	}

	row.Pinned = s.Pinned
	row.Stopped = s.Stopped
	row.Updated = s.Updated
	row.RolledBack = s.Update != nil && s.Update.State == swarm.UpdateStateRollbackCompleted
	if u := s.Update; u != nil && u.State != swarm.UpdateStateCompleted && u.State != swarm.UpdateStateRollbackCompleted {
		row.Update, row.Paused = u.Message, u.State == swarm.UpdateStatePaused || u.State == swarm.UpdateStateRollbackPaused
	}
	return row
}

// published formats a service's port. Without a number, each host chooses one.
func published(p object.HostPort) string {
	from := "auto"
	if p.PublishedPort != 0 {
		from = strconv.Itoa(int(p.PublishedPort))
	}
	return mapping(p.Addr, from, uint16(p.TargetPort), string(p.Protocol))
}
