package prefetch

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// need is an image with the hosts whose copies count. Its lists hold node IDs, sorted.
type need struct {
	ref      string
	eligible []string // managers that may have to run it
	workers  []string // that run it, and so pass it on to others
	standIns []string // other managers, which keep it for workers

	due   time.Time // of the next count
	short time.Time // since when copies are missing, or zero
	had   int       // holders at the last count
}

// hosts is the cluster at one moment.
type hosts struct {
	nodes   []swarm.Node // of this host's platform, sorted by ID
	foreign []string     // the IDs of the others
	members []cluster.Member
	tasks   []*object.Task // that have not ended; left out if there are no workers
}

// keepLike sets the nodes of other platforms than self's apart. A host keeps only its own part of an index, so each platform needs
// copies of its own.
func (h *hosts) keepLike(self string) {
	var own swarm.Platform
	if i := slices.IndexFunc(h.nodes, func(n swarm.Node) bool { return n.ID == self }); i >= 0 {
		own = h.nodes[i].Description.Platform
	}

	for _, n := range h.nodes {
		if n.Description.Platform != own {
			h.foreign = append(h.foreign, n.ID)
		}
	}
	h.nodes = slices.DeleteFunc(h.nodes, func(n swarm.Node) bool { return n.Description.Platform != own })
}

func (h hosts) member(id string) cluster.Member {
	if i := slices.IndexFunc(h.members, func(m cluster.Member) bool { return string(m.ID) == id }); i >= 0 {
		return h.members[i]
	}
	return cluster.Member{}
}

// needOf returns the need for one of a service's images. Workers pass on only the image that they run, and none that they mount.
func (h hosts) needOf(s *object.Service, ref string) *need {
	n := &need{ref: ref}

	var others []string
	var forWorkers bool // some worker is eligible
	for _, node := range h.nodes {
		runs := func(t *object.Task) bool { return t.Node == node.ID && t.Wanted() && imageOf(t.Spec) == n.ref }

		switch m, suits := h.member(node.ID), schedule.Suits(object.Node{Node: node}, s); {
		case suits && m.IsWorker():
			forWorkers = true
			if slices.ContainsFunc(h.tasks, runs) {
				n.workers = append(n.workers, node.ID)
			}
		case suits:
			n.eligible = append(n.eligible, node.ID)
		case !m.IsWorker() && !m.Witness && node.Status.State == swarm.NodeStateReady:
			others = append(others, node.ID)
		}
	}

	if forWorkers {
		n.standIns = others
	}
	return n
}

func (n *need) same(o *need) bool {
	return n.ref == o.ref && slices.Equal(n.eligible, o.eligible) && slices.Equal(n.workers, o.workers) && slices.Equal(n.standIns, o.standIns)
}

func (n *need) isDue() bool { return !time.Now().Before(n.due) }

// concerns reports whether a host may have to copy the image.
func (n *need) concerns(self string) bool {
	return n.ref != "" && (slices.Contains(n.eligible, self) || slices.Contains(n.standIns, self))
}

// count takes note of an image's holders, and reports whether it is self's turn to copy it. Stand-ins come last, and no eligible
// host relies on them.
func (n *need) count(self string, holders []string, now time.Time) bool {
	candidates, have := n.split(n.eligible, holders)
	_, onWorkers := n.split(n.workers, holders)
	if slices.Contains(n.standIns, self) {
		more, kept := n.split(n.standIns, holders)
		candidates, have = append(candidates, more...), have+kept
	}

	missing := copies - have - onWorkers
	if missing <= 0 || slices.Contains(holders, self) {
		n.due, n.short = now.Add(recountEvery), time.Time{}
		return false
	}

	if n.short.IsZero() || n.had != len(holders) {
		n.short, n.had = now, len(holders)
	}
	waited := now.Sub(n.short)
	n.due = now.Add(min(waited/2, recountEvery))

	return len(holders) > 0 && slices.Index(candidates, self) < missing+int(waited/turnTime)
}

// split returns those of ids that lack the image, in the order in which they copy it, and how many have it.
func (n *need) split(ids, holders []string) (lack []string, have int) {
	lack = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(holders, id) })

	// Rendezvous hashing spreads different images over the hosts.
	slices.SortFunc(lack, func(a, b string) int { return cmp.Compare(digest.FromString(a+n.ref), digest.FromString(b+n.ref)) })
	return lack, len(ids) - len(lack)
}
