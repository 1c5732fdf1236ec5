package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

const untilChosen = "Containers go on, but nothing in the cluster changes until you choose a history"

// Fork says who has gone back in time and what follows from that, and how to choose a history. v.Status.Fork must be set.
func (v View) Fork() (cause, advice string) {
	f := v.Status.Fork
	newer := strings.Join(namesOf(v.Members, f.Members), ", ")

	// Of several voters, one that did not go back may come to lead, and then finds those that did.
	otherVoter := func(m cluster.Member) bool { return m.Voter && m.ID != f.By }
	if !f.Store && slices.ContainsFunc(v.Members, otherVoter) && slices.ContainsFunc(f.Members, v.isManager) {
		return fmt.Sprintf("A manager has gone back in time, as after a snapshot or a restore: the history on %s differs from that on %s. %s.",
				v.nameOf(string(f.By)), newer, untilChosen),
			fmt.Sprintf("Run %s on a manager that did not go back to keep the newer state, or on one that did to keep the older one; "+
				"it lists what differs before it asks. Or put the newer disks back.", recoverHint)
	}

	back, undo := v.nameOf(string(f.By)), "put its newer disk back"
	if f.Store {
		back, undo = "The cluster store", "restore its newer content"
	}

	cause = fmt.Sprintf("%s has gone back in time, as after a snapshot or a restore: it lacks changes that %s %s applied. %s.",
		back, newer, plural.Choose(f.Members, "has", "have"), untilChosen)
	if !f.Halted {
		cause = fmt.Sprintf("%s may have gone back in time, as after a snapshot or a restore: %s %s to have applied changes that it lacks, "+
			"and %s no new tasks.", back, newer, plural.Choose(f.Members, "claims", "claim"), plural.Choose(f.Members, "gets", "get"))
	}

	where := v.nameOf(string(f.By)) + " to go on with the older state"
	if i := slices.IndexFunc(f.Members, v.isManager); i >= 0 {
		where = v.nameOf(string(f.Members[i])) + " to keep the newer state"
		if !f.Store {
			where += ", or on " + back + " to keep the older one"
		}
	}
	return cause, fmt.Sprintf("Run %s on %s; it lists what differs before it asks. Or %s.", recoverHint, where, undo)
}

// halted reports whether a fork keeps the cluster from changing.
func (v View) halted() bool { return v.Status.Fork != nil && v.Status.Fork.Halted }

func namesOf(members []cluster.Member, ids []cluster.NodeID) (names []string) {
	for _, id := range ids {
		names = append(names, cluster.NameOf(members, string(id)))
	}
	slices.Sort(names)
	return names
}

// choice describes a recovery after a fork: what differs between the hosts, and what becomes of it.
func choice(self cluster.Node, r cluster.RecoveryPlan, members []cluster.Member) []string {
	out := []string{fmt.Sprintf("The state on %s becomes the cluster's, and the other hosts follow it.", self.Name)}

	missing := "Not in this state. What another manager has created is carried over unless it conflicts; " +
		"the rest is dropped, and its replicas stop:"
	if r.Fork.Store {
		out = append(out, "It replaces all that the cluster store holds.")
		missing = "Not in this state, so dropped; replicas stop:"
	}

	for i, d := range r.Differences {
		if i == 0 || r.Differences[i-1].Change != d.Change {
			out = append(out, map[replica.Change]string{
				replica.OnlyThere: missing,
				replica.Differs:   "Replaced by the version here:",
				replica.OnlyHere:  "Kept, although other hosts have removed it or never had it:",
			}[d.Change])
		}
		out = append(out, fmt.Sprintf("  %s %s (%s)", d.Noun, d.Name, strings.Join(namesOf(members, d.Members), ", ")))
	}

	if len(r.Differences) == 0 {
		out = append(out, "No service, network, secret, config or node differs on the hosts that have answered.")
	}
	if len(r.Silent) > 0 {
		out = append(out, fmt.Sprintf("No answer from %s: what only %s is not listed, and may be dropped.",
			strings.Join(namesOf(members, r.Silent), ", "), plural.Choose(r.Silent, "it has", "they have")))
	}
	return out
}
