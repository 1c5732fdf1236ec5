package overview

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// littleShare is the part of a host's memory, a 20th, below which little is free.
const littleShare = 20

// A container with this many restarts and less uptime than this is in a restart loop.
const (
	manyRestarts = 3
	shortRun     = 2 * time.Minute
)

// findFaults returns the faults that can be read from a view without probing.
func findFaults(v View) []api.Finding {
	var out []api.Finding
	add := func(f api.Finding) { out = append(out, f) }
	if v.Status.Standing != "" {
		return []api.Finding{doctor.StandingFinding(v.Status.Standing, v.Status.SelfName())}
	}

	if v.switching != "" { // daemons are restarting, and the records may have their old form, so only the machines can be judged
		add(problem.Switching.New("", api.Finding{Cause: v.switching}))
		for _, h := range v.Hosts {
			if h.Up() {
				hostFaults(v, h, add)
			}
		}
		return out
	}

	findClones(v, add)
	if f := v.Status.Fork; f != nil {
		add(problem.Fork.New("", api.Finding{Hosts: f.Hosts, Cause: f.Cause, Advice: f.Advice}))
	} else if v.Status.StoreError != "" {
		add(problem.StoreUnavailable.New("", api.Finding{Cause: "The external store cannot be used" + because(v.Status.StoreError)}))
	} else if v.Status.State == "cluster" && v.Status.Leader == "" && v.Status.Store == "" {
		add(problem.NoLeader.New("", api.Finding{
			Since: v.Status.LastContact, DownHosts: v.downManagers(),
			Cause: "No leader: containers keep running, but " + api.NeedsLeader + ".",
		}))
	}

	versions := map[string][]string{}
	for _, h := range v.Hosts {
		if h.Up() && h.Version != "" {
			versions[h.Version] = append(versions[h.Version], h.Name)
		}

		switch {
		case h.Up():
			hostFaults(v, h, add)
		case h.OtherProtocol:
			add(problem.MissedSwitch.New(h.Name, api.Finding{
				Hosts:  []string{h.Name},
				Cause:  h.Name + " has missed the switch to this release, and takes no part in the cluster. Its containers keep running.",
				Advice: "If you cannot log in from here, install this version on it and run minictl daemon switch there.",
				Cure:   "minictl cluster upgrade " + h.Name,
			}))
		case h.Witness():
			add(problem.WitnessDown.New(h.Name, api.Finding{
				Hosts: []string{h.Name},
			}))
		case h.OnlyDaemon:
			add(problem.HostDown.New(h.Name, api.Finding{
				Hosts: []string{h.Name}, Cure: "minictl doctor",
				Headline: fmt.Sprintf("The daemon on %s does not answer", h.Name),
				Cause:    fmt.Sprintf("The daemon on %s does not answer; its containers are taken to keep running.", h.Name),
			}))
		default:
			add(problem.HostDown.New(h.Name, api.Finding{
				Hosts: []string{h.Name},
				Cause: fmt.Sprintf("Host %s is down%s.", h.Name, ran(h)) + v.adviseOnRecords(h),
				Cure:  v.cureOfLostHost(h),
			}))
		}
	}

	for _, s := range v.Services {
		if f := s.fault(); f.Severity != "" {
			add(v.attribute(f, s))
		}
	}

	if len(versions) > 1 {
		var words []string
		for version, hosts := range versions {
			words = append(words, version+" on "+strings.Join(hosts, ", "))
		}
		slices.Sort(words)
		add(problem.MixedVersions.New("", api.Finding{Cause: "Hosts have different versions: " + strings.Join(words, "; ") + "."}))
	}

	findHostsOutOfMemory(v.Services, add)
	findStacksOutOfMemory(v, add)
	findClockFaults(v, add)
	findReleaseFaults(v, add)
	findRouteFaults(v, add)
	findDNSFaults(v, add)
	findCopyFaults(v, add)
	findPathFaults(v, add)
	findSuperseded(v, add)
	findDropped(v.Hosts, add)
	findRunInDocker(v, add)
	findHalfAdopted(v.Hosts, add)
	findWarnings(v.Hosts, add)
	findSilentHosts(v.Hosts, add)
	findUnsafeRunc(v.Hosts, add)
	describeFastPath(v.Hosts, add)
	findDuplicates(v.Hosts, add)
	return out
}

// findDuplicates finds names shared by several containers on one network. Names are unique only per host.
func findDuplicates(hosts []Host, add func(api.Finding)) {
	type place struct{ network, name string }
	on := map[place][]string{}
	networks := map[string]string{}
	for _, h := range hosts {
		for _, c := range h.Containers() {
			for _, e := range c.Networks {
				if h.Up() && c.Running() && e.Name != api.EdgeNetwork { // which has no names
					p := place{e.Network, c.Name}
					on[p], networks[e.Network] = append(on[p], h.Name), e.Name
				}
			}
		}
	}

	byName := func(a, b place) int {
		return cmp.Or(strings.Compare(a.name, b.name), strings.Compare(a.network, b.network))
	}
	for _, p := range slices.SortedFunc(maps.Keys(on), byName) {
		if where := on[p]; len(where) > 1 {
			add(problem.DuplicateName.New(p.name+" on "+networks[p.network], api.Finding{
				Hosts: where,
				Cause: fmt.Sprintf("The name %s resolves to %d containers on network %s, on %s.",
					p.name, len(where), networks[p.network], strings.Join(where, " and ")),
			}))
		}
	}
}

// ran returns a clause that says how many containers went down with a host.
func ran(h Host) string {
	n := h.Running()
	if n == 0 {
		return ""
	}
	return "; it was running " + plural.Count(n, "container")
}

// Running counts the running containers in the host's last report.
func (h Host) Running() (n int) {
	for _, c := range h.Containers() {
		if c.Running() {
			n++
		}
	}
	return n
}

func hostFaults(v View, h Host, add func(api.Finding)) {
	if h.Report == nil {
		return
	}

	on := []string{h.Name}
	listed := 0
	for _, c := range h.Report.Containers {
		name := c.Name
		if h.Worker {
			name += " on the worker " + h.Name
		}
		if c.Health != "unhealthy" && !c.looping(v.At) || v.reportsAsUnhealthyReplica(c) {
			continue
		}
		listed++
		if h.Worker && listed > maxFaults {
			break
		}

		f := api.Finding{Hosts: on, On: h.Name, Since: c.Since, Cure: "minictl logs " + c.Name}
		f.Service, _ = c.Replica()
		f.Stack = v.stackOf(f.Service)
		if c.Health == "unhealthy" {
			f.Cause = fmt.Sprintf("Container %s is unhealthy.", name)
			add(problem.ContainerUnhealthy.New(c.subject(h), f))
		} else {
			f.Since = time.Time{} // the last start is not when the loop began
			f.Cause = fmt.Sprintf("Container %s keeps restarting: %s, last exit code %d%s",
				name, plural.Count(c.Restarts, "restart"), c.ExitCode, because(c.Why))
			add(problem.ContainerRestarting.New(c.subject(h), f))
		}
	}

	findDiskFaults(h, add)

	if m := h.Report.Memory; m.Size > 0 && m.Free < m.Size/littleShare {
		add(problem.MemoryLow.New(h.Name, api.Finding{
			Hosts: on, On: h.Name,
			Cause: fmt.Sprintf("%s is low on memory: %s of %s are free.", h.Name, bytes(m.Free), bytes(m.Size)),
		}))
	}
}

// reportsAsUnhealthyReplica reports whether a container's bad health is already the finding of its service.
func (v View) reportsAsUnhealthyReplica(c Container) bool {
	service, _ := c.Replica()
	return slices.ContainsFunc(v.Services, func(s Service) bool { return s.Name == service && problem.ReplicaUnhealthy.Is(s.fault()) })
}

// findWarnings adds the warnings from each host's info, and merges equal ones.
func findWarnings(hosts []Host, add func(api.Finding)) {
	var warnings []api.HostWarning
	by := map[api.HostWarning][]string{}
	for _, h := range hosts {
		if !h.Up() || h.Report == nil {
			continue
		}
		for _, w := range h.Report.Warnings {
			w.Text = strings.TrimPrefix(w.Text, "WARNING: ")
			if by[w] == nil {
				warnings = append(warnings, w)
			}
			by[w] = append(by[w], h.Name)
		}
	}

	for _, w := range warnings {
		cause := fmt.Sprintf("On %s: %s", strings.Join(by[w], ", "), ended(w.Text))
		headline := fmt.Sprintf("On %s: %s", list(by[w]), w.Text)
		add(problem.HostWarning.New(warningSubject(w.Text), api.Finding{Hosts: by[w], Headline: headline, Cause: cause, Warning: w}))
	}
}

// warningSubject identifies a warning, which has no name. Digits are left out, since counters and durations change while it lasts.
func warningSubject(text string) string {
	words := strings.Join(strings.FieldsFunc(text, unicode.IsDigit), "")
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(words)))
}

// subject names a container in the cluster. A replica keeps that name from one task to the next.
func (c Container) subject(h Host) string {
	service, slot := c.Replica()
	switch {
	case service == "":
		return c.Name + " on " + h.Name
	case slot == h.ID:
		return service + " on " + h.Name
	}
	return service + "." + slot + " on " + h.Name
}

// Running reports whether the container has a process.
func (c Container) Running() bool { return c.State == "running" || c.State == "paused" }

// looping reports whether the container is in a restart loop. A replica's restarts may lie months apart, and its service knows their
// times, so the service reports its loop.
func (c Container) looping(now time.Time) bool {
	if service, _ := c.Replica(); service != "" {
		return false
	}
	return c.State == "restarting" || c.State == "running" && c.Restarts >= manyRestarts && now.Sub(c.Since).Abs() < shortRun
}

// Bad reports whether the container needs attention.
func (c Container) Bad(now time.Time) bool {
	return c.Health == "unhealthy" || c.State == "dead" || c.looping(now)
}

func bytes(n uint64) string { return units.BytesSize(float64(n)) }

// because returns the end of a sentence, including the reason if there is one.
func because(why string) string {
	if why == "" {
		return "."
	}
	return ": " + strings.TrimSuffix(why, ".") + "."
}

// sentence turns an error text into a sentence.
func sentence(s string) string { return ended(sentenceCase(strings.TrimSpace(s))) }

// ended appends a full stop unless s ends in punctuation.
func ended(s string) string {
	if s != "" && !strings.ContainsAny(s[len(s)-1:], ".!?:") {
		s += "."
	}
	return s
}

func sentenceCase(s string) string {
	r, n := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(r)) + s[n:]
}
