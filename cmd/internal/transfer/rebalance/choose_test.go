package rebalance

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/docker/go-units"
	"pgregory.net/rapid"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/projecthost"
)

const mib, gib = units.MiB, units.GiB

// world is hosts and projects. It does its own sums, so that the tests do not depend on those of a layout.
type world struct {
	memory   []int64 // of host1, host2 and so on
	disk     map[string]int64
	projects []*project
}

func equalHosts(n int) []int64 { return slices.Repeat([]int64{8 * gib}, n) }

func (w world) hosts() (hosts []host) {
	for i, memory := range w.memory {
		h := host{name: fmt.Sprint("host", i+1), Load: projecthost.Load{Memory: memory, Room: memory}, disk: 1000 * gib}
		if disk, isGiven := w.disk[h.name]; isGiven {
			h.disk = disk
		}
		for _, p := range w.projects {
			for j, part := range p.parts {
				if part.Host == h.name {
					h.Room -= part.Memory
				}
				if part.Host == h.name && j == 0 {
					h.Projects++
				}
			}
		}
		hosts = append(hosts, h)
	}
	return hosts
}

// after returns the world once some moves are made.
func (w world) after(moves ...api.ProjectMove) world {
	next := world{memory: w.memory, disk: map[string]int64{}}
	for _, h := range w.hosts() {
		next.disk[h.name] = h.disk
	}
	for _, p := range w.projects {
		moved := *p
		if i := slices.IndexFunc(moves, func(move api.ProjectMove) bool { return move.Project == p.name }); i >= 0 {
			whole := api.ProjectPart{Host: moves[i].To}
			for _, part := range p.parts {
				whole.Memory += part.Memory
				whole.Size += part.Size
				whole.Volumes = append(whole.Volumes, part.Volumes...)
			}
			for _, part := range moves[i].Parts {
				next.disk[whole.Host] -= part.Size
			}
			moved.parts = []api.ProjectPart{whole}
		}
		next.projects = append(next.projects, &moved)
	}
	return next
}

func part(host string, memory, data int64) api.ProjectPart {
	if data == 0 {
		return api.ProjectPart{Host: host, Memory: memory}
	}
	return api.ProjectPart{Host: host, Memory: memory, Size: data, Volumes: []string{"data"}}
}

func of(name string, parts ...api.ProjectPart) *project { return &project{name: name, parts: parts} }

func (p *project) staying(why string) *project {
	p.stays = why
	return p
}

func (p *project) refusedBy(host string) *project {
	p.refusals = map[string]string{host: "a constraint"}
	return p
}

func small(n int, host string) (projects []*project) {
	for i := range n {
		projects = append(projects, of(fmt.Sprint(host, "-", i), part(host, 260*mib, 0)))
	}
	return projects
}

// summary has the moves as shop>host2, sorted, and then the reasons of the projects that stay for one.
func summary(plan api.RebalancePlan) string {
	var words []string
	for _, move := range plan.Moves {
		words = append(words, move.Project+">"+move.To)
	}
	slices.Sort(words)
	for _, p := range plan.Staying {
		if p.Why != "" {
			words = append(words, "["+p.Project+": "+p.Why+"]")
		}
	}
	return strings.Join(words, " ")
}

func TestChoose(t *testing.T) {
	fixed := func(host string, memory int64) *project {
		return of("fixed", part(host, memory, 0)).staying("a device")
	}
	for name, c := range map[string]struct {
		world
		want string
	}{
		"one host": {world{memory: equalHosts(1), projects: small(3, "host1")}, ""},
		"a lone project gains nothing": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", 4*gib, 0))}}, "",
		},
		"one project more is no imbalance": {
			world{memory: equalHosts(2), projects: slices.Concat(small(2, "host1"), small(1, "host2"))}, "",
		},
		"small projects are shared out by number": {
			world{memory: []int64{64 * gib, 64 * gib}, projects: small(2, "host1")}, "host1-0>host2",
		},
		"room counts before number": {
			world{memory: equalHosts(2), projects: append(small(4, "host1"), of("big", part("host2", 5*gib, 0)))}, "",
		},
		"the project without data moves": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", gib, mib)), of("b", part("host1", gib, 0))}}, "b>host2",
		},
		"the project with less data moves": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", gib, 9*gib)), of("b", part("host1", gib, gib))}}, "b>host2",
		},
		"too much data for the gain": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", 300*mib, 500*gib)), fixed("host1", 4*gib)}},
			"[a: a move would copy 537GB for 315MB of memory. To move it anyway, run this and repeat the command: minictl volume move data host2] " +
				"[fixed: a device]",
		},
		"a full disk": {
			world{equalHosts(2), map[string]int64{"host2": gib}, []*project{of("a", part("host1", gib, 2*gib)), fixed("host1", 4*gib)}},
			"[a: host2 lacks the disk space for its 2.15GB of volumes] [fixed: a device]",
		},
		"a disk with room for one": {
			world{equalHosts(2), map[string]int64{"host2": 3 * gib}, []*project{
				of("a", part("host1", gib, 2*gib)), of("b", part("host1", gib, 2*gib)), fixed("host1", 5*gib),
			}},
			"a>host2 [b: host2 lacks the disk space for its 2.15GB of volumes] [fixed: a device]",
		},
		"the host that takes it": {
			world{memory: equalHosts(3), projects: []*project{of("a", part("host1", gib, 0)).refusedBy("host2"), fixed("host1", 4*gib)}},
			"a>host3 [fixed: a device]",
		},
		"no host takes it": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", gib, 0)).refusedBy("host2"), fixed("host1", 4*gib)}},
			"[a: host2 cannot take it: a constraint] [fixed: a device]",
		},
		"a larger host does not get all": {
			world{memory: []int64{8 * gib, 16 * gib}, projects: small(6, "host1")}, "host1-0>host2 host1-1>host2 host1-2>host2 host1-3>host2",
		},
		"free services rejoin their data": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", gib, gib), part("host2", 3*gib, 0))}}, "a>host1",
		},
		"also on a host that the allowances fill": {
			world{memory: []int64{gib, gib}, projects: []*project{of("a", part("host1", gib, gib), part("host2", 50*mib, 0))}}, "a>host1",
		},
		"they rejoin a service that cannot move": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", gib, 0), part("host2", gib, gib)).staying("a device")}}, "a>host1",
		},
		"the smaller volume joins the larger": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", gib, gib), part("host2", gib, 9*gib))}}, "a>host2",
		},
		"a project that does not fit on its host is reunited on another": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", gib, gib), part("host2", 3*gib, 0)), fixed("host1", 6*gib)}},
			"a>host2 [fixed: a device]",
		},
		"a project that fits nowhere stays split": {
			world{memory: equalHosts(2), projects: []*project{of("a", part("host1", 5*gib, 0), part("host2", 5*gib, 0))}},
			"[a: it stays on several hosts, because host1 lacks 1.88GB of memory for it]",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := summary(choose(c.hosts(), c.projects)); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestNineProjectsAreSharedByThreeHosts(t *testing.T) {
	for _, memory := range []int64{4 * gib, 8 * gib, 256 * gib} {
		w := world{memory: []int64{memory, memory, memory}, projects: small(9, "host1")}
		plan := choose(w.hosts(), w.projects)
		for _, h := range w.after(plan.Moves...).hosts() {
			if h.Projects != 3 || len(plan.Moves) != 6 {
				t.Errorf("with %d GiB, %s has %d projects after %s", memory/gib, h.name, h.Projects, summary(plan))
			}
		}
	}
}

func drawWorld(t *rapid.T, maxParts int) world {
	w := world{
		memory: rapid.SliceOfN(rapid.SampledFrom([]int64{2 * gib, 8 * gib, 8 * gib, 8 * gib, 32 * gib}), 1, 6).Draw(t, "memory"),
		disk:   map[string]int64{},
	}
	var names []string
	for _, h := range w.hosts() {
		names = append(names, h.name)
		w.disk[h.name] = rapid.SampledFrom([]int64{0, 5 * gib, 1000 * gib, 1000 * gib}).Draw(t, "disk")
	}

	for i := range rapid.IntRange(0, 16).Draw(t, "projects") {
		p := of(fmt.Sprint("p", i))
		for _, host := range rapid.SliceOfNDistinct(rapid.SampledFrom(names), 1, maxParts, rapid.ID).Draw(t, "hosts") {
			data := rapid.SampledFrom([]int64{0, 0, mib, 2 * gib, 200 * gib}).Draw(t, "data")
			p.parts = append(p.parts, part(host, rapid.Int64Range(256, 3000).Draw(t, "use")*mib, data))
		}
		switch rapid.IntRange(0, 5).Draw(t, "rule") {
		case 0:
			p.staying("a device")
		case 1:
			p.refusedBy(rapid.SampledFrom(names).Draw(t, "refusing"))
		}
		w.projects = append(w.projects, p)
	}
	return w
}

func TestPlansKeepTheRulesAndAreFinal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := drawWorld(t, 3)
		plan := choose(w.hosts(), w.projects)
		if again := choose(w.hosts(), w.projects); !reflect.DeepEqual(plan, again) {
			t.Fatalf("the same input gives %s, and then %s", summary(plan), summary(again))
		}

		mentions := map[string]int{}
		for _, p := range plan.Staying {
			mentions[p.Project]++
		}
		for _, move := range plan.Moves {
			mentions[move.Project]++
		}
		for _, p := range w.projects {
			if mentions[p.name] != 1 {
				t.Errorf("the plan has %s %d times", p.name, mentions[p.name])
			}
			i := slices.IndexFunc(plan.Moves, func(move api.ProjectMove) bool { return move.Project == p.name })
			if i < 0 {
				continue
			}
			to := plan.Moves[i].To
			if p.stays != "" && to != p.host() || p.refusals[to] != "" || p.arriving(to).Size > maxDataPerMemory*p.memory() {
				t.Errorf("%+v goes to %s", p, to)
			}
		}

		moved := w.after(plan.Moves...)
		for i, h := range moved.hosts() {
			isTarget := slices.ContainsFunc(plan.Moves, func(move api.ProjectMove) bool { return move.To == h.name })
			if h.disk < 0 || isTarget && h.Room+projecthost.Allowance*int64(h.Projects) < 0 {
				t.Errorf("%s overfills %+v", summary(plan), h)
			}
			if forecast := plan.Hosts[i]; forecast.RoomAfter != h.Room || forecast.ProjectsAfter != h.Projects {
				t.Errorf("the plan expects %+v, and gets %+v", forecast, h)
			}
		}
		if second := choose(moved.hosts(), moved.projects); len(second.Moves) > 0 {
			t.Errorf("after %s, a second run makes %s", summary(plan), summary(second))
		}
	})
}

// A reunion may cost room, so these projects are on one host each.
func TestBalancingMakesNothingWorse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := drawWorld(t, 1)
		plan := choose(w.hosts(), w.projects)
		if len(plan.Moves) == 0 {
			return
		}

		measure := func(hosts []host) (excess, squares int64) {
			for _, a := range hosts {
				squares += int64(a.Projects * a.Projects)
				for _, b := range hosts {
					excess += max(0, a.Room-b.Room-a.Memory/8)
				}
			}
			return excess, squares
		}
		excess, squares := measure(w.hosts())
		excessAfter, squaresAfter := measure(w.after(plan.Moves...).hosts())
		if excessAfter > excess || excessAfter == excess && squaresAfter >= squares {
			t.Errorf("%s gains nothing: from %+v", summary(plan), plan.Hosts)
		}
	})
}

// The old copy of a volume stays on its host, so only the memory tells a move from its reverse.
func TestSmallChangesInUseDoNotUndoAMove(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := drawWorld(t, 1)
		w.memory = equalHosts(len(w.memory))
		plan := choose(w.hosts(), w.projects)
		if len(plan.Moves) != 1 {
			return
		}

		moved := w.after(plan.Moves...)
		hosts := moved.hosts()
		for i := range hosts {
			hosts[i].Room += rapid.Int64Range(-50, 50).Draw(t, "change") * mib
		}
		for _, move := range choose(hosts, moved.projects).Moves {
			if move.Project == plan.Moves[0].Project && move.To == plan.Moves[0].From {
				t.Errorf("%s is undone", summary(plan))
			}
		}
	})
}
