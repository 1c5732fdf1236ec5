// Package summary describes a cluster's state in sentences: who votes, what happens if a host fails, who is missing,
// and what to type. It is pure: every sentence follows from a View.
package summary

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// View is what this host knows of its cluster at one moment.
type View struct {
	Clustered bool
	Self      cluster.Node
	Members   []cluster.Member
	Status    cluster.Status
	Lags      map[cluster.NodeID]uint64
	Reserves  string // the addresses that this host can still assign, by network; empty while there is a leader
	Now       time.Time
	Stopped   error  // why this host's replica has stopped applying the log
	Refused   string // why the other members reject this host, if they do
}

func (v View) nameOf(id string) string { return cluster.NameOf(v.Members, id) }

// Summary returns the sentences of cluster status.
func (v View) Summary() []string {
	if !v.Clustered {
		return []string{aloneWords(v.Self)}
	}
	if v.Status.Standing != machine.Host {
		return []string{upper(v.Refused) + "."}
	}
	if v.Refused != "" { // its view of the others is stale
		return append([]string{upper(refusedWords(v.Refused)) + ". Containers here go on."}, Stopped(v.Stopped)...)
	}

	if v.halted() { // what follows would speak of a leader
		cause, advice := v.Fork()
		return append([]string{cause, advice}, Down(cluster.Hosts(v.Members))...)
	}

	voters := slices.DeleteFunc(slices.Clone(v.Members), func(m cluster.Member) bool { return !m.Voter })
	out := []string{v.describeVoters(voters)}
	switch {
	case !v.Status.HasLeader:
		out = append(out, v.noLeaderWords()...)
	case len(cluster.Hosts(v.Members)) > 1:
		out = append(out, v.ifOneDies(voters)...)
		out = append(out, v.relayWords()...)
	}
	if len(voters) > 0 || !v.Self.IsWorker() { // an external store has no log
		out = append(out, v.lagWords()...)
	}

	out = append(out, Down(cluster.Hosts(v.Members))...)
	for _, m := range v.Members {
		if m.Witness && !m.Alive() && !m.OtherProtocol {
			out = append(out, fmt.Sprintf("The witness %s is down.", m.Name))
		}
	}
	if len(voters) == 1 && v.Status.HasLeader {
		out = append(out, v.witnessAdvice()...)
	}

	if away := v.Status.Missing; len(away) > 0 {
		var who []string
		for _, id := range away {
			who = append(who, v.nameOf(string(id)))
		}
		slices.Sort(who)
		out = append(out, fmt.Sprintf("Not back yet: %s. Until %s, or minictl node rm%s removes %s, %s, "+
			"and new ones are given from the middle of each network.",
			strings.Join(who, ", "), plural.Choose(who, "it is", "they are"), v.onManager(), plural.Choose(who, "it", "them"),
			plural.Choose(who, "its addresses stay its own", "their addresses stay theirs")))
	}

	others := slices.DeleteFunc(slices.Clone(v.Members), func(m cluster.Member) bool { return m.ID == v.Self.ID })
	answers := func(m cluster.Member) bool { return m.Alive() || m.OtherProtocol }
	heard := slices.ContainsFunc(others, answers) || len(v.Status.OtherEpochs) > 0
	if len(others) > 0 && !heard {
		out = append(out, "No other host can be heard. Should all have got other addresses at once, tell this one where another is: "+
			"minictl cluster find NODE ADDRESS.")
	}
	out = append(out, Stopped(v.Stopped)...)
	return append(out, v.estrangedWords()...)
}

// Stopped says why this host's replica has stopped, if it has.
func Stopped(why error) []string {
	if why == nil {
		return nil
	}
	return []string{fmt.Sprintf("This host no longer replicates the cluster's state: %v. Its containers go on.", why)}
}

// aloneWords describes a host that is in no cluster with others.
func aloneWords(self cluster.Node) string {
	if self.Witness {
		return fmt.Sprintf("%s is a witness of no cluster: minictl cluster token, on a host of one, prints what to type here.", self.Name)
	}
	return fmt.Sprintf("%s is a cluster of its own: overlay networks work, no other host can join yet. minictl cluster init opens it.",
		self.Name)
}

// Down names those of members that are down, and says what becomes of their containers' names. It leaves out those with
// another protocol, which have a sentence of their own.
func Down(members []cluster.Member) []string {
	in := func(s cluster.State) []cluster.Member {
		return slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return m.State != s || m.Awaited || m.OtherProtocol })
	}
	hidden, stay := in(cluster.Down), in(cluster.DaemonDown)

	var out []string
	if awaited := slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return !m.Awaited }); len(awaited) > 0 {
		out = append(out, fmt.Sprintf("Down: %s. That may be a stall, so %s containers keep their names until the failover delay has passed.",
			strings.Join(Names(awaited), ", "), plural.Choose(awaited, "its", "their")))
	}
	if len(hidden) > 0 {
		out = append(out, fmt.Sprintf("Down: %s. %s containers' names are hidden until %s.", strings.Join(Names(hidden), ", "),
			plural.Choose(hidden, "Its", "Their"), plural.Choose(hidden, "it returns", "they return")))
	}
	if len(stay) > 0 {
		out = append(out, fmt.Sprintf("Down: %s. %s containers' names stay while the host answers, and are hidden then until %s.",
			strings.Join(Names(stay), ", "),
			plural.Choose(stay, "Its", "Their"), plural.Choose(stay, "it returns", "they return")))
	}
	return out
}

func (v View) describeVoters(voters []cluster.Member) string {
	switch who := strings.Join(Names(voters), ", "); {
	case len(v.Members) == 1 && !v.Self.Witness:
		return fmt.Sprintf("One host, %s. minictl node add USER@HOST adds the next.", v.Self.Name)
	case len(voters) == 1:
		return fmt.Sprintf("%s; the quorum needs the manager %s.", v.howMany(), who)
	case len(voters) == 0 && v.Self.IsWorker(): // with an external store there are none
		return v.howMany() + "."
	case len(voters) == 0:
		return fmt.Sprintf("%s; the quorum is not known here yet.", v.howMany())
	default:
		return fmt.Sprintf("%s; the quorum needs %d of %s.", v.howMany(), len(voters)/2+1, who)
	}
}

// howMany counts the hosts that run containers and the workers among them, and names the witnesses.
func (v View) howMany() string {
	var witnesses []cluster.Member
	for _, m := range v.Members {
		if m.Witness {
			witnesses = append(witnesses, m)
		}
	}

	hosts := len(cluster.Hosts(v.Members))
	s := fmt.Sprintf("%d hosts", hosts)
	if hosts == 1 {
		s = "1 host"
	}
	if workers := v.workers(); len(workers) > 0 {
		s += fmt.Sprintf(" (%d %s)", len(workers), plural.Choose(workers, "worker", "workers"))
	}
	if len(witnesses) > 0 {
		s += fmt.Sprintf(" and the %s %s", plural.Choose(witnesses, "witness", "witnesses"), strings.Join(Names(witnesses), ", "))
	}
	return s
}

// withoutLeader is api.NeedsLeader in short, for an outage that has not happened.
const withoutLeader = "nothing is deployed, replaced or scheduled"

func (v View) ifOneDies(voters []cluster.Member) []string {
	up := 0
	for _, m := range voters {
		if m.Alive() {
			up++
		}
	}

	majority := len(voters)/2 + 1
	switch {
	case len(voters) == 0:
		return nil
	case len(voters) == 1:
		return v.ifOnlyVoterDies(voters[0])
	}

	relays := len(v.relays(true))
	dialOut := slices.ContainsFunc(voters, func(m cluster.Member) bool { return m.DialOut })

	switch spare := up - majority; {
	case spare < 0: // a daemon that has just started
		return []string{fmt.Sprintf("Of these, %s heard here until now.", heardNames(voters))}
	case len(voters) == majority: // two, until a third one votes
		return []string{"If either of them fails, " + withoutLeader + " until it is back."}
	case spare == 0:
		return []string{fmt.Sprintf("Only %d of them are up. If another fails, %s.", up, withoutLeader)}
	case dialOut && relays > 0 && relays <= spare:
		return v.ifRelaysDie(spare)
	default:
		return []string{fmt.Sprintf("If %d of them fail, %s.", spare+1, withoutLeader)}
	}
}

// heardNames names the members of a list that are up: "only a is", "only a, b are", "none is".
func heardNames(list []cluster.Member) string {
	up := slices.DeleteFunc(slices.Clone(list), func(m cluster.Member) bool { return !m.Alive() })
	if len(up) == 0 {
		return "none is"
	}
	return fmt.Sprintf("only %s %s", strings.Join(Names(up), ", "), plural.Choose(up, "is", "are"))
}

// noLeaderWords say why there is no leader, what works without one, and what to do.
func (v View) noLeaderWords() []string {
	o := v.findOutage()
	if !o.soon && v.Self.IsWorker() && len(v.Status.OtherEpochs) == 0 { // it learns of new managers only from those it knows
		o.says = append(o.says, "If the managers that this host knows were replaced while it was away, it cannot find the new ones: "+
			byToken+".")
	}

	if o.soon || v.Reserves == "" || v.Self.Witness {
		return o.says
	}
	return slices.Insert(o.says, 1, fmt.Sprintf("Containers go on, and new ones can be started here with the addresses in reserve: "+
		"%s. %s.", v.Reserves, upper(api.NeedsLeader)))
}

// lagWords list lagging members. They say that all are up to date only if every member has reported.
func (v View) lagWords() []string {
	var out []string
	known := v.Status.HasLeader && len(v.Members) > 1
	for _, m := range v.Members {
		behind, told := v.Lags[m.ID]
		known = known && m.Alive() && told
		switch {
		case behind == 1:
			out = append(out, fmt.Sprintf("%s is 1 entry behind.", m.Name))
		case behind > 1:
			out = append(out, fmt.Sprintf("%s is %d entries behind.", m.Name, behind))
		}
	}

	if len(out) == 0 && known {
		out = append(out, "All hosts are up to date.")
	}
	return out
}
