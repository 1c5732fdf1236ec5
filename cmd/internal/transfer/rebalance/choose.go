package rebalance

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/projecthost"
)

const (
	// maxDataPerMemory limits the bytes that a move copies for each byte of memory that it frees.
	maxDataPerMemory = 100
	// restartCost and downtimeCost rank moves, as if they copied that many more bytes. Only a move with volumes has a downtime.
	restartCost  = 64 * units.MiB
	downtimeCost = units.GiB
)

// host is a host that can take projects.
type host struct {
	name string
	projecthost.Load
	disk int64 // the bytes that are free for volumes
}

// project is what the choice needs to know of a project.
type project struct {
	name     string
	services []string // those that run
	// parts has one entry for each host. The first is on the project's own.
	parts []api.ProjectPart
	// stays is the rule that keeps the project on its host, if there is one. The other parts may still return there.
	stays string
	// refusals says why a host cannot take the whole project, by the host's name.
	refusals map[string]string
}

func (p *project) host() string { return p.parts[0].Host }

// arriving sums the parts that a move to a host would take there.
func (p *project) arriving(host string) (sum api.ProjectPart) {
	for _, part := range p.parts {
		if part.Host != host {
			sum.Memory += part.Memory
			sum.Size += part.Size
			sum.Volumes = append(sum.Volumes, part.Volumes...)
		}
	}
	return sum
}

func (p *project) memory() int64 { return p.arriving("").Memory }

// cost ranks a move to a host, in bytes.
func (p *project) cost(host string) int64 {
	if arriving := p.arriving(host); len(arriving.Volumes) > 0 {
		return restartCost + downtimeCost + arriving.Size
	}
	return restartCost
}

// choose returns the moves that reunite the projects and even the hosts out. It is pure. Every part of a project must be on one of the
// hosts, unless the project stays and has no other part.
//
// It tries moves out until none helps. That ends, because each move either reunites a project, or lessens the imbalance, or leaves the
// imbalance no greater and evens out the numbers of projects. The plan then has one move for each project that has ended up elsewhere.
func choose(hosts []host, projects []*project) api.RebalancePlan {
	trial := newLayout(hosts, projects)
	for {
		p, to := trial.nextReunion()
		if p == nil {
			p, to = trial.nextImprovement()
		}
		if p == nil {
			break
		}
		trial.put(p, to)
	}

	var plan api.RebalancePlan
	var moving []*project
	for _, p := range projects {
		if to := trial.location[p]; to != nil && p.hasPartBesides(to.name) {
			moving = append(moving, p)
		} else {
			plan.Staying = append(plan.Staying, api.StayingProject{Project: p.name, Host: p.host(), Why: trial.whyStays(p)})
		}
	}
	plan.Moves = inSafeOrder(newLayout(hosts, projects), moving, trial)

	for i, before := range hosts {
		after := trial.hosts[i]
		plan.Hosts = append(plan.Hosts, api.RebalancedHost{
			Name: before.name, Projects: before.Projects, ProjectsAfter: after.Projects, Room: before.Room, RoomAfter: after.Room,
		})
	}
	return plan
}

func (p *project) hasPartBesides(host string) bool { return len(p.parts) > 1 || p.host() != host }

// inSafeOrder returns the moves that lead from one layout to another. A host gives projects away before it gets short of room.
func inSafeOrder(present *layout, moving []*project, final *layout) (moves []api.ProjectMove) {
	targetOf := func(p *project) *host { return present.host(final.location[p].name) }
	roomAfter := func(p *project) int64 { return targetOf(p).Room - p.arriving(targetOf(p).name).Memory }

	for len(moving) > 0 {
		p := slices.MaxFunc(moving, func(a, b *project) int { return cmp.Compare(roomAfter(a), roomAfter(b)) })
		moving = slices.DeleteFunc(moving, func(other *project) bool { return other == p })

		to := targetOf(p)
		present.put(p, to)
		parts := slices.DeleteFunc(slices.Clone(p.parts), func(part api.ProjectPart) bool { return part.Host == to.name })
		moves = append(moves, api.ProjectMove{Project: p.name, From: p.host(), To: to.name, Parts: parts, Services: p.services})
	}
	return moves
}

// layout is the hosts as they would be after some moves.
type layout struct {
	hosts    []*host
	projects []*project
	// location has the host of each project that is on one host.
	location map[*project]*host
}

func newLayout(hosts []host, projects []*project) *layout {
	l := &layout{projects: projects, location: map[*project]*host{}}
	for _, h := range hosts {
		l.hosts = append(l.hosts, &h)
	}
	for _, p := range projects {
		if len(p.parts) == 1 {
			l.location[p] = l.host(p.host())
		}
	}
	return l
}

// host returns the named host, or nil.
func (l *layout) host(name string) *host {
	if i := slices.IndexFunc(l.hosts, func(h *host) bool { return h.name == name }); i >= 0 {
		return l.hosts[i]
	}
	return nil
}

// put moves all of a project to a host. A volume's first host keeps the old copy, so its disk gains nothing.
func (l *layout) put(p *project, to *host) {
	if from := l.location[p]; from != nil {
		from.Room += p.memory()
		from.Projects--
		from.disk += p.arriving(from.name).Size
	} else {
		for _, part := range p.parts {
			l.host(part.Host).Room += part.Memory
		}
		l.host(p.host()).Projects--
	}

	to.Room -= p.memory()
	to.Projects++
	to.disk -= p.arriving(to.name).Size
	l.location[p] = to
}

// refusal says why a host does not take a project, or returns "".
func (l *layout) refusal(p *project, to *host) string {
	arriving := p.arriving(to.name)
	room, neededRoom := to.Room, arriving.Memory
	if l.location[p] != nil {
		neededRoom = p.memory()
	} else if to.name == p.host() {
		// On a small host the allowances take all room. They must not keep services from their data.
		room += projecthost.Allowance * int64(to.Projects)
	}

	switch {
	case p.stays != "" && to.name != p.host():
		return p.stays
	case p.refusals[to.name] != "":
		return to.name + " cannot take it: " + p.refusals[to.name]
	case neededRoom > room:
		return fmt.Sprintf("%s lacks %s of memory for it", to.name, size(neededRoom-room))
	case arriving.Size > to.disk:
		return fmt.Sprintf("%s lacks the disk space for its %s of volumes", to.name, size(arriving.Size))
	case arriving.Size > maxDataPerMemory*p.memory():
		return fmt.Sprintf("a move would copy %s for %s of memory. To move it anyway, run this and repeat the command: minictl volume move %s %s",
			size(arriving.Size), size(p.memory()), strings.Join(arriving.Volumes, " "), to.name)
	}
	return ""
}

// nextReunion returns a project that is on several hosts, with the host that can take all of it at the least cost. p is nil if there is none.
func (l *layout) nextReunion() (p *project, to *host) {
	for _, p := range l.projects {
		if len(p.parts) == 1 || l.location[p] != nil {
			continue
		}
		willing := slices.DeleteFunc(slices.Clone(l.hosts), func(h *host) bool { return l.refusal(p, h) != "" })
		if len(willing) == 0 {
			continue
		}
		return p, slices.MinFunc(willing, func(a, b *host) int {
			return cmp.Or(cmp.Compare(p.cost(a.name), p.cost(b.name)), trueFirst(a.name == p.host(), b.name == p.host()), cmp.Compare(b.Room, a.Room))
		})
	}
	return nil, nil
}

// improvement is a move that may even two hosts out.
type improvement struct {
	project  *project
	from, to *host
	// isForRoom is set if the hosts differ clearly in room. Otherwise the move only evens out their numbers of projects.
	isForRoom bool
	// difference is that of the hosts' rooms, or of their numbers of projects.
	difference  int64
	costPerGain float64
}

// compare sorts the better move first: it is between the most unequal hosts, and copies the least for its gain.
func (m improvement) compare(o improvement) int {
	return cmp.Or(trueFirst(m.isForRoom, o.isForRoom), cmp.Compare(o.difference, m.difference), cmp.Compare(m.costPerGain, o.costPerGain),
		cmp.Compare(o.to.Room-o.from.Room, m.to.Room-m.from.Room))
}

// nextImprovement returns the best move that helps and is allowed. p is nil if there is none.
func (l *layout) nextImprovement() (p *project, to *host) {
	var best improvement
	for _, p := range l.projects {
		if l.location[p] == nil || p.stays != "" {
			continue
		}
		for _, to := range l.hosts {
			m, evensOut := consider(p, l.location[p], to)
			isBetter := evensOut && (best.project == nil || m.compare(best) < 0)
			if isBetter && l.refusal(p, to) == "" && l.helpsCluster(m) {
				best = m
			}
		}
	}
	return best.project, best.to
}

// consider reports whether a move would even its two hosts out. Memory in use changes all the time, so the conditions leave a gap between
// a move and its reverse.
func consider(p *project, from, to *host) (m improvement, evensOut bool) {
	m = improvement{project: p, from: from, to: to}
	memory, difference := p.memory(), to.Room-from.Room

	// A large host would otherwise get the projects of all small ones, and fail with all of them.
	staysEmptier := float64(to.Room-memory)/float64(to.Memory) > float64(from.Room)/float64(from.Memory)
	if gain := min(memory, difference-memory); to.HasMoreRoom(from.Load) && 2*gain >= memory && staysEmptier {
		m.isForRoom = true
		m.difference = difference
		m.costPerGain = float64(p.cost(to.name)) / float64(gain)
		return m, true
	}

	m.difference = int64(from.Projects - to.Projects)
	m.costPerGain = float64(p.cost(to.name))
	targetShortfall := 2*memory - difference
	return m, m.difference >= 2 && targetShortfall <= from.Margin()/2
}

// helpsCluster reports whether a move that evens its two hosts out is also good for the imbalance of all.
func (l *layout) helpsCluster(m improvement) bool {
	before := l.imbalance()
	l.put(m.project, m.to)
	after := l.imbalance()
	l.put(m.project, m.from)
	return after < before || after == before && !m.isForRoom
}

// imbalance sums the differences in room of all pairs of hosts, as far as they exceed the margin.
func (l *layout) imbalance() (sum int64) {
	for _, a := range l.hosts {
		for _, b := range l.hosts {
			sum += max(0, a.Room-b.Room-a.Margin())
		}
	}
	return sum
}

// whyStays names the rule that keeps a project as it is. It returns "" if there is none, and no move would help.
func (l *layout) whyStays(p *project) string {
	if len(p.parts) > 1 {
		return "it stays on several hosts, because " + l.refusal(p, l.host(p.host()))
	}
	if p.stays != "" {
		return p.stays
	}

	var best improvement
	for _, to := range l.hosts {
		if m, evensOut := consider(p, l.location[p], to); evensOut && l.helpsCluster(m) && (best.project == nil || m.compare(best) < 0) {
			best = m
		}
	}
	if best.project == nil {
		return ""
	}
	return l.refusal(p, best.to)
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

func size(bytes int64) string { return units.HumanSizeWithPrecision(float64(bytes), 3) }
