package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// Managers returns the hosts that take commands for the cluster and can recover it.
func Managers(members []cluster.Member) []cluster.Member {
	return slices.DeleteFunc(cluster.Hosts(members), cluster.Member.IsWorker)
}

func (v View) workers() []cluster.Member {
	return slices.DeleteFunc(slices.Clone(v.Members), func(m cluster.Member) bool { return !m.IsWorker() })
}

// onManager follows a command that workers refuse.
func (v View) onManager() string {
	if v.Self.IsWorker() {
		return " on a manager"
	}
	return ""
}

// byToken is what to type when this host and its cluster do not know each other's keys.
const byToken = "run minictl cluster token on a manager, with --role worker if this host is to be a worker, " +
	"then minictl cluster rejoin --token TOKEN ADDRESS on this host"

// Roles names the hosts that have keys which their role does not call for. exposed are those that were demoted since the CA was
// last replaced.
func (v View) Roles(exposed []string) (out []string) {
	if v.Self.IsWorker() { // it can do nothing about them
		return nil
	}

	if len(exposed) > 0 {
		out = append(out, fmt.Sprintf("%s had the key of the cluster's certificate authority before %s demoted: "+
			"minictl cluster ca rotate replaces it.", strings.Join(exposed, ", "), plural.Choose(exposed, "it was", "they were")))
	}
	return out
}

// ifOnlyVoterDies says where the cluster could be recovered then. A worker cannot do that: it has no copy of the store.
func (v View) ifOnlyVoterDies(voter cluster.Member) []string {
	outage := fmt.Sprintf("Without %s, %s", voter.Name, withoutLeader)
	heirs := slices.DeleteFunc(Managers(v.Members), func(m cluster.Member) bool { return m.ID == voter.ID })
	where := "on " + strings.Join(Names(heirs), " or ")
	switch {
	case len(heirs) == 0:
		return []string{outage + " until it is back or a backup is restored.",
			"Workers take no commands for the cluster, so even minictl service ls would stop.",
			"No other host could take its place: minictl node promote" + v.onManager() + " makes a worker a manager."}
	case voter.ID != v.Self.ID && !v.Self.IsWorker():
		where = "here"
	case len(v.workers()) == 0:
		where = "on another"
	}
	return []string{fmt.Sprintf("%s until it is back or %s is run %s.", outage, recoverHint, where)}
}

// witnessAdvice is for a cluster with two managers, of which only one votes.
func (v View) witnessAdvice() []string {
	workers := len(v.workers())
	switch {
	case len(Managers(v.Members)) != 2 || len(v.Members) != 2+workers:
		return nil
	case slices.ContainsFunc(Managers(v.Members), func(m cluster.Member) bool { return m.DialOut }):
		return []string{"minictl witness, on a third machine that can be dialled, lets either manager die without losing the quorum."}
	case workers == 0:
		return []string{"minictl witness, on any third machine, lets either host die without losing the quorum."}
	}
	return []string{"A third manager (minictl node promote" + v.onManager() + "), or minictl witness on any other machine, " +
		"lets any one host die without losing the quorum."}
}

// remedy returns the command for a cluster whose voters are gone for good, and where to run it.
func (v View) remedy() (command, where string) {
	if !v.Self.IsWorker() {
		return recoverHint, "here"
	}

	up := slices.DeleteFunc(Managers(v.Members), func(m cluster.Member) bool { return !m.Alive() })
	switch {
	case len(up) > 0:
		return recoverHint, "on " + strings.Join(Names(up), " or ")
	case len(Managers(v.Members)) > 1:
		return recoverHint, "on a manager that is left"
	}
	return "minictl cluster restore", "with a backup, on a new host"
}

// unserved is the outage of a worker that knows no voters: the cluster has an external store, or no manager has answered yet.
func (v View) unserved() outage {
	managers := Managers(v.Members)
	up := slices.DeleteFunc(slices.Clone(managers), func(m cluster.Member) bool { return !m.Alive() })

	o := outage{
		why:  silentWords(managers, plural.Choose(managers, "manages", "manage")+" this cluster", v.Status.Since, v.Now),
		hint: "bring " + plural.Choose(managers, "it", "them") + " back",
	}
	if len(up) > 0 {
		o.why = "no manager has served it the cluster's state for " + lengthOf(v.Status.Since, v.Now)
		o.hint = "if it stays so, see minictl cluster status on " + strings.Join(Names(up), " or ")
	}

	o.says = []string{"This host has no leader: " + o.why + ".", upper(o.hint) + "."}
	return o
}
