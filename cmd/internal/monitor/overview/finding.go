package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
)

// kind classifies a fault. The verdict lists the kinds in this order.
type kind int

const (
	forked kind = iota // the cluster's state has gone back in time
	undecided
	apart // this machine is not the member whose disk it has
	hostDown
	cloned // a copy of a member is running
	witnessDown
	noPath    // the tunnel between live hosts does not work
	switching // the switch to encryption is unfinished
	wrongClock
	unhealthy
	restarting
	lacking     // a service lacks replicas
	dropped     // a rejoin has stopped a service that the cluster lacks
	crashing    // a service's replica keeps failing
	stalled     // a service's update does not advance
	jobFailed   // the last run of a scheduled job has
	jobLate     // its run does not get on, or does not begin
	proxyDown   // a host does not answer on ports 80 and 443
	uncertified // a route's name has no certificate
	expiring    // or soon will have none
	shadowed    // another service has the same route
	uncopied    // a volume's scheduled copy is late or has failed
	fullDisk
	fullMemory
	outdated      // a host's release is too old to work beside this one
	warned        // a warning from a host's info
	inClear       // hosts on the internet do not encrypt
	userspace     // hosts encrypt with wireguard-go
	unsafeRunc    // hosts have a runc with known escapes
	mixedVersions // hosts run different versions
	undeployed    // a stack's last release has failed
	duplicateName // containers on one network share a name
)

// fault is a finding made by this package, as opposed to one from Config.Found.
type fault struct {
	api.Finding
	kind    kind
	subject string // the host, container or service; with kind it identifies the fault
}

// Thresholds for free disk and memory. The fraction alone would warn about disks with terabytes free.
const (
	littleShare = 20 // one 20th
	littleDisk  = 10 << 30
	noDisk      = 512 << 20
)

// A container with this many restarts and less uptime than this is in a restart loop.
const (
	manyRestarts = 3
	shortRun     = 2 * time.Minute
)

// findFaults returns the faults that can be read from a view without probing.
func findFaults(v View) []fault {
	var out []fault
	add := func(k kind, subject string, f api.Finding) { out = append(out, fault{f, k, subject}) }
	if v.Status.Standing != "" {
		return []fault{{api.StandingFinding(v.Status.Standing, v.Status.SelfName()), apart, ""}}
	}

	findClones(v, add)
	if f := v.Status.Fork; f != nil {
		add(forked, "", api.Finding{Kind: "fork", Severity: api.SeverityError, Hosts: f.Hosts, Cause: f.Cause, Advice: f.Advice})
	} else if v.Status.State == "cluster" && v.Status.Leader == "" && v.Status.Store == "" {
		add(undecided, "", api.Finding{
			Severity: api.SeverityError, Since: v.Status.LastContact,
			Cause: "No leader: containers keep running, but " + api.NeedsLeader + ".", Cure: "minictl cluster status",
		})
	}

	versions := map[string][]string{}
	for _, h := range v.Hosts {
		if h.Up() && h.Version != "" {
			versions[h.Version] = append(versions[h.Version], h.Name)
		}
		if h.Outdated {
			add(outdated, h.ID, api.Finding{Severity: api.SeverityWarning, Hosts: []string{h.Name}, Cause: h.Upgrade()})
		}

		switch {
		case h.Up():
			hostFaults(h, v.At, add)
		case h.Witness():
			add(witnessDown, h.ID, api.Finding{
				Severity: api.SeverityWarning, Hosts: []string{h.Name},
				Cause: fmt.Sprintf("The witness %s is down.", h.Name),
			})
		case h.OnlyDaemon:
			add(hostDown, h.ID, api.Finding{
				Severity: api.SeverityError, Hosts: []string{h.Name}, Cure: "minictl doctor",
				Cause: fmt.Sprintf("The daemon on %s does not answer; its containers are taken to keep running.", h.Name),
			})
		default:
			add(hostDown, h.ID, api.Finding{
				Severity: api.SeverityError, Hosts: []string{h.Name},
				Cause: fmt.Sprintf("Host %s is down%s.", h.Name, ran(h)),
			})
		}
	}

	for _, s := range v.Services {
		if f := s.fault(); f.Severity != "" {
			out = append(out, f)
		}
	}

	if len(versions) > 1 {
		var words []string
		for version, hosts := range versions {
			words = append(words, version+" on "+strings.Join(hosts, ", "))
		}
		slices.Sort(words)
		add(mixedVersions, "", api.Finding{Severity: api.SeverityNote, Cause: "Hosts have different versions: " + strings.Join(words, "; ") + "."})
	}

	findClockFaults(v, add)
	findReleaseFaults(v, add)
	findRouteFaults(v, add)
	findCopyFaults(v, add)
	findPathFaults(v, add)
	findDropped(v.Hosts, add)
	findWarnings(v.Hosts, add)
	findUnsafeRunc(v.Hosts, add)
	findDuplicates(v.Hosts, add)
	return out
}

// findDuplicates finds names shared by several containers on one network. Names are unique only per host.
func findDuplicates(hosts []Host, add func(kind, string, api.Finding)) {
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
			add(duplicateName, p.network+" "+p.name, api.Finding{
				Severity: api.SeverityNote, Hosts: where,
				Cause: fmt.Sprintf("The name %s resolves to %d containers on network %s, on %s.",
					p.name, len(where), networks[p.network], strings.Join(where, " and ")),
			})
		}
	}
}

// ran returns a clause that says how many containers went down with a host.
func ran(h Host) string {
	n := h.Running()
	if n == 0 {
		return ""
	}
	return "; it was running " + count(n, "container", "containers")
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

func hostFaults(h Host, now time.Time, add func(kind, string, api.Finding)) {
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
		if c.Health != "unhealthy" && !c.looping(now) {
			continue
		}
		listed++
		if h.Worker && listed > maxFaults {
			break
		}

		f := api.Finding{Severity: api.SeverityError, Hosts: on, On: h.Name, Since: c.Since, Cure: "minictl logs " + c.Name}
		if c.Health == "unhealthy" {
			f.Cause = fmt.Sprintf("Container %s is unhealthy%s", name, because(c.Why))
			add(unhealthy, h.ID+" "+c.ID, f)
		} else {
			f.Since = time.Time{} // the last start is not when the loop began
			f.Cause = fmt.Sprintf("Container %s keeps restarting: %s, last exit code %d%s",
				name, count(c.Restarts, "restart", "restarts"), c.ExitCode, because(c.Why))
			add(restarting, h.ID+" "+c.ID, f)
		}
	}

	if d := h.Report.Disk; d.Size > 0 && d.Free < littleDisk && d.Free < d.Size/littleShare {
		f := api.Finding{
			Severity: api.SeverityWarning, Hosts: on, On: h.Name, Cure: "minictl system df",
			Cause: fmt.Sprintf("The disk of %s is nearly full: %s of %s are free.", h.Name, bytes(d.Free), bytes(d.Size)),
		}
		if d.Free < noDisk {
			f.Severity = api.SeverityError
		}
		add(fullDisk, h.ID, f)
	}

	if m := h.Report.Memory; m.Size > 0 && m.Free < m.Size/littleShare {
		add(fullMemory, h.ID, api.Finding{
			Severity: api.SeverityWarning, Hosts: on, On: h.Name, Cure: "minictl stats",
			Cause: fmt.Sprintf("%s is low on memory: %s of %s are free.", h.Name, bytes(m.Free), bytes(m.Size)),
		})
	}
}

// findWarnings adds the warnings from each host's info, and merges equal ones.
func findWarnings(hosts []Host, add func(kind, string, api.Finding)) {
	var texts []string
	by := map[string][]string{}
	for _, h := range hosts {
		if !h.Up() || h.Report == nil {
			continue
		}
		for _, w := range h.Report.Warnings {
			w = strings.TrimPrefix(w, "WARNING: ")
			if by[w] == nil {
				texts = append(texts, w)
			}
			by[w] = append(by[w], h.Name)
		}
	}

	for _, w := range texts {
		cause := fmt.Sprintf("On %s: %s", strings.Join(by[w], ", "), ended(w))
		add(warned, w, api.Finding{Severity: api.SeverityWarning, Hosts: by[w], Cause: cause})
	}
}

// Running reports whether the container has a process.
func (c Container) Running() bool { return c.State == "running" || c.State == "paused" }

// looping reports whether the container is in a restart loop.
func (c Container) looping(now time.Time) bool {
	return c.State == "restarting" || c.State == "running" && c.Restarts >= manyRestarts && now.Sub(c.Since).Abs() < shortRun
}

// Bad reports whether the container needs attention.
func (c Container) Bad(now time.Time) bool {
	return c.Health == "unhealthy" || c.State == "dead" || c.looping(now)
}

// verdict summarises the view in one line. It counts every problem, and no note.
func verdict(v View, faults []fault, others []api.Finding) string {
	n, more := map[kind]int{}, 0 // more are those that have no words yet
	for _, f := range faults {
		if f.Severity != api.SeverityNote {
			n[f.kind]++
			more++
		}
	}

	hosts, running := 0, 0
	for _, h := range v.Hosts {
		if !h.Witness() {
			hosts++
		}
		if h.Up() {
			running += h.Running()
		}
	}

	var words []string
	say := func(k kind, text string) {
		if n[k] > 0 {
			words, more = append(words, text), more-n[k]
		}
	}
	say(forked, "the cluster's state has gone back in time")
	say(undecided, "no leader")
	say(hostDown, fmt.Sprintf("%d of %s down", n[hostDown], count(hosts, "host", "hosts")))
	say(apart, "this machine takes no part in the cluster")
	say(cloned, "a copy of a host is running")
	say(witnessDown, "the witness is down")
	say(noPath, "some hosts' containers cannot reach each other")
	say(switching, "the switch to encryption is unfinished")
	say(wrongClock, "a clock is wrong")
	say(unhealthy, count(n[unhealthy], "container", "containers")+" unhealthy")
	say(restarting, count(n[restarting], "container", "containers")+" restarting")
	say(lacking, count(n[lacking], "service lacks", "services lack")+" replicas")
	say(dropped, count(n[dropped], "service was", "services were")+" stopped by a rejoin")
	say(crashing, count(n[crashing], "service keeps", "services keep")+" failing")
	say(stalled, count(n[stalled], "update", "updates")+" stalled")
	say(jobFailed, count(n[jobFailed], "job has", "jobs have")+" failed")
	say(jobLate, count(n[jobLate], "job is", "jobs are")+" held up")
	say(proxyDown, count(n[proxyDown], "host does", "hosts do")+" not serve the routes")
	say(uncertified, count(n[uncertified], "name lacks", "names lack")+" a certificate")
	say(expiring, count(n[expiring], "certificate needs", "certificates need")+" renewal")
	say(shadowed, count(n[shadowed], "route is", "routes are")+" shadowed")
	say(uncopied, count(n[uncopied], "volume", "volumes")+" not copied on schedule")
	say(fullDisk, count(n[fullDisk], "disk", "disks")+" nearly full")
	say(fullMemory, count(n[fullMemory], "host", "hosts")+" short of memory")
	say(outdated, count(n[outdated], "host needs", "hosts need")+" an upgrade")

	for _, f := range others {
		if f.Severity != api.SeverityNote {
			more++
		}
	}

	switch {
	case more > 0 && len(words) > 0:
		words = append(words, count(more, "other problem", "other problems"))
	case more > 0:
		words = append(words, count(more, "problem", "problems"))
	}

	if len(words) > 0 {
		return sentenceCase(strings.Join(words, ", "))
	}

	containers := count(running, "container", "containers") + " running"
	if running == 0 {
		containers = "no containers running"
	}
	if v.OnWorker() {
		return fmt.Sprintf("All is well on this worker: %d hosts up, %s here", hosts, containers)
	}
	if hosts == 1 {
		return "All is well: " + containers
	}
	return fmt.Sprintf("All is well: %d hosts up, %s", hosts, containers)
}

// explains returns the kind of fault that a kind of doctor finding explains, or -1.
func explains(kindFound string) kind {
	switch kindFound {
	case "host-down", "daemon-stopped":
		return hostDown
	case "undecided":
		return undecided
	case "clock":
		return wrongClock
	}
	return -1
}

// explain replaces each fault with the finding that explains it, and returns the remaining findings.
func explain(faults []fault, found []api.Finding) (others []api.Finding) {
	for _, f := range found {
		i := slices.IndexFunc(faults, func(own fault) bool {
			if own.kind == warned { // info reports some of the same causes, with the same cure
				return f.Cure != "" && strings.Contains(own.Cause, f.Cure)
			}
			return own.kind == explains(f.Kind) && (len(own.Hosts) == 0 || slices.Contains(f.Hosts, own.Hosts[0]))
		})
		if i < 0 {
			others = append(others, f)
			continue
		}
		if faults[i].kind == wrongClock && faults[i].Severity == f.Severity { // the status knows better whose clock it is
			continue
		}

		if f.Since.IsZero() {
			f.Since = faults[i].Since
		}
		faults[i].Finding = f
	}
	return others
}

// findings returns all findings, the worst first.
func findings(faults []fault, others []api.Finding) []api.Finding {
	slices.SortStableFunc(faults, func(a, b fault) int { return cmp.Compare(a.kind, b.kind) })
	var out []api.Finding
	for _, f := range faults {
		out = append(out, f.Finding)
	}
	out = append(out, others...)

	rank := func(f api.Finding) int {
		return slices.Index([]string{api.SeverityError, api.SeverityWarning, api.SeverityNote}, f.Severity)
	}
	slices.SortStableFunc(out, func(a, b api.Finding) int { return cmp.Compare(rank(a), rank(b)) })
	return out
}

func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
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
