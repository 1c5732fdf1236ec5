package summary

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// recoverHint is what to type when the voters are gone for good.
const recoverHint = "minictl cluster recover"

// electing is how long an election may take. A host that hears no leader after that is cut off from it.
const electing = cluster.LongLeaderWait

// Explain turns an error of the store into one for the user: which hosts are missing, and what to do. Other errors
// keep their text.
func (v View) Explain(what string, err error) error {
	if !errdefs.IsUnavailable(err) || v.Status.HasLeader {
		return fmt.Errorf("%s: %w", what, err)
	}
	if v.Status.Standing != machine.Host {
		return apierror.Unavailable("%s: %s", what, v.Refused)
	}
	if v.Refused != "" {
		return apierror.Unavailable("%s: %s", what, refusedWords(v.Refused))
	}
	if v.halted() {
		cause, advice := v.Fork()
		return apierror.Unavailable("%s: %s %s", what, cause, advice)
	}
	o := v.findOutage()
	if o.why == "" {
		return fmt.Errorf("%s: %w", what, err)
	}
	return apierror.Unavailable("%s: %s; %s", what, o.why, o.hint)
}

// refusedWords explains why the other members reject this host; see cluster.Refused.
func refusedWords(sentence string) string {
	return "the others do not let this host take part: " + sentence
}

// outage explains why this host has no leader. why and hint are empty if the cause is unknown.
type outage struct {
	why  string   // as part of a sentence
	hint string   // what to do, as part of a sentence
	says []string // both, in sentences
	soon bool     // it may be over in a moment
}

// findOutage tells three causes apart: a majority of the voters is down, an election is running, or this host is cut
// off from the leader. Only the first calls for a recovery.
func (v View) findOutage() outage {
	st, now := v.Status, v.Now
	voters := slices.DeleteFunc(slices.Clone(v.Members), func(m cluster.Member) bool { return !m.Voter })
	others := slices.DeleteFunc(slices.Clone(voters), func(m cluster.Member) bool { return m.ID == v.Self.ID })
	down := slices.DeleteFunc(slices.Clone(others), cluster.Member.Alive)
	up := slices.DeleteFunc(slices.Clone(others), func(m cluster.Member) bool { return !m.Alive() })

	i := slices.IndexFunc(st.OtherEpochs, func(x cluster.OtherEpoch) bool { return x.How == fence.Ahead })
	switch {
	case i >= 0: // estrangedWords says it in sentences
		why := v.nameOf(string(st.OtherEpochs[i].ID)) + " has gone on without this host, which rejoins automatically"
		return outage{why: why, hint: "try again in a few seconds", says: []string{"This host has no leader yet."}, soon: true}
	case len(voters) == 0 && v.Self.IsWorker():
		return v.unserved()
	case len(voters) == 0: // its replica is empty yet
		return outage{says: []string{"This host has no leader yet."}, soon: true}
	case len(others) == 0:
		return outage{says: []string{"There is no leader."}, soon: true}
	case 2*len(down) >= len(voters):
		return v.majorityGone(down)
	case now.Sub(st.Since) <= electing:
		return election(voters, others, st, now)
	}
	return v.cutOff(others, up, st, now)
}

// majorityGone: too few voters are up.
func (v View) majorityGone(down []cluster.Member) outage {
	command, where := v.remedy()
	is := plural.Choose(down, "it is", "they are")
	why := silentWords(down, plural.Choose(down, "votes", "vote")+" in this cluster", v.Status.Since, v.Now) + v.mayBeUp(down)
	return outage{
		why:  why,
		hint: fmt.Sprintf("bring %s back, or, if %s gone for good, run \"%s\" %s", plural.Choose(down, "it", "them"), is, command, where),
		says: []string{
			"There is no leader: " + why + ".",
			fmt.Sprintf("When %s back, all goes on by itself. If %s gone for good: %s, %s.", is, is, command, where),
		},
	}
}

// election: enough voters are up, and will agree on a leader; or the only voter has been silent for a moment.
func election(voters, others []cluster.Member, st cluster.Status, now time.Time) outage {
	o := outage{why: leaderWords(others, st, now), hint: "those that are up choose another: try again in a few seconds", soon: true}
	then := "If it stays silent, those that are up choose another one within seconds."
	switch {
	case len(voters) == 1:
		o.why, o.hint = silentWords(others, "votes in this cluster", st.Since, now), "try again in a few seconds"
		then = "Whether it is down shows within seconds."
	case len(led(others, st)) == 0:
		o.hint = "those that are up elect one: try again in a few seconds"
		then = "Those that are up elect one within seconds."
	}
	o.says = []string{"There is no leader at the moment: " + o.why + ".", then}
	return o
}

// cutOff: enough voters are up, and their leader is not heard here; unless they are up since a moment ago.
func (v View) cutOff(others, up []cluster.Member, st cluster.Status, now time.Time) outage {
	to := led(up, st)
	if len(to) == 0 {
		to = up
	}
	hint := fmt.Sprintf("%s %s up: if it stays so, %s", strings.Join(Names(up), ", "), plural.Choose(up, "is", "are"), v.whereToLook(to))
	why := leaderWords(others, st, now)
	return outage{why: why, hint: hint, says: []string{fmt.Sprintf("This host has no leader: %s, and %s.", why, hint)}}
}

// led returns the member that led last, if it is on the list.
func led(list []cluster.Member, st cluster.Status) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(list), func(m cluster.Member) bool { return m.ID != st.LastLeader })
}

// leaderWords name the last leader, if it is known and another host.
func leaderWords(others []cluster.Member, st cluster.Status, now time.Time) string {
	if l := led(others, st); len(l) > 0 {
		return silentWords(l, "led", st.Since, now)
	}
	return "no leader has been heard for " + lengthOf(st.Since, now)
}

// silentWords name hosts that do something and say nothing: "host1 (192.168.66.11), which votes in this cluster, has not
// been heard for 12s".
func silentWords(missing []cluster.Member, does string, since, now time.Time) string {
	return fmt.Sprintf("%s, which %s, %s not been heard for %s", addressedNames(missing), does, plural.Choose(missing, "has", "have"), lengthOf(since, now))
}

// addressedNames are names with addresses, for an operator who has to go and look.
func addressedNames(members []cluster.Member) string {
	var names []string
	for _, m := range members {
		names = append(names, fmt.Sprintf("%s (%s)", m.Name, m.Addr.Addr()))
	}
	return strings.Join(names, ", ")
}

func lengthOf(since, now time.Time) string {
	return max(now.Sub(since), time.Second).Round(time.Second).String()
}

// Names returns the members' names.
func Names(members []cluster.Member) []string {
	var out []string
	for _, m := range members {
		out = append(out, m.Name)
	}
	return out
}

func upper(s string) string { return strings.ToUpper(s[:1]) + s[1:] }
