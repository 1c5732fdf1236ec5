package summary

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// Recovery describes what a recovery would do: which hosts are missing, which are up, and what happens to both.
func Recovery(self cluster.Node, r cluster.RecoveryPlan, members []cluster.Member, since, now time.Time) []string {
	if r.Fork != nil {
		return choice(self, r, members)
	}

	var out []string
	if len(r.Missing) > 0 {
		out = append(out, fmt.Sprintf("Not heard for %s: %s, which %s in this cluster.",
			lengthOf(since, now), addressedNames(r.Missing), plural.Choose(r.Missing, "votes", "vote")))
	}

	up := slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return !m.Alive() || m.ID == self.ID })
	if len(up) > 0 {
		out = append(out, fmt.Sprintf("Up, and heard here: %s. %s by %s, containers running.", addressedNames(up),
			plural.Choose(up, "It follows", "They follow"), plural.Choose(up, "itself", "themselves")))
	} else {
		out = append(out, "No other host is heard here.")
	}

	out = append(out, fmt.Sprintf("From now on %s is the only voting manager. Changes that have not reached it are lost.", self.Name))
	switch {
	case r.Lag == 1:
		out = append(out, "The last entry that it has heard of may not have been committed; it will count.")
	case r.Lag > 1:
		out = append(out, fmt.Sprintf("The last %d entries that it has heard of may not have been committed; they will count.", r.Lag))
	}
	if away := Names(slices.Concat(r.Missing, r.Others)); len(away) > 0 {
		slices.Sort(away)
		out = append(out, fmt.Sprintf("Until minictl node rm, the addresses and reserves of %s stay %s. "+
			"A host that returns rejoins automatically, and its containers keep running.",
			strings.Join(away, ", "), plural.Choose(away, "its own", "theirs")))
	}
	return out
}

// estrangedWords name the hosts that are up and take no part in this cluster.
func (v View) estrangedWords() []string {
	var out []string
	var split []string
	for _, x := range v.Status.OtherEpochs {
		who := v.nameOf(string(x.ID))
		switch {
		case x.How == fence.Split:
			split = append(split, fmt.Sprintf("%s (epoch %s)", who, x.Epoch))
		case x.How == fence.Behind && v.Self.IsWorker() && !v.Status.HasLeader && v.isManager(x.ID):
			out = append(out, fmt.Sprintf("This cluster has gone on without %s, which is up, but no manager follows a worker. "+
				"If the managers that took over are gone for good, go back to %[1]s: minictl cluster rejoin, here.", who))
		case x.How == fence.Behind:
			out = append(out, fmt.Sprintf("This cluster has gone on without %s, which is up: it rejoins automatically.", who))
		case x.How == fence.Ahead:
			out = append(out, fmt.Sprintf("This cluster has gone on without this host, on %s: this host rejoins automatically.", who))
		}
	}

	if v.awaitsManagers() {
		out = append(out, "If that does not happen, "+v.ifIgnored()+".")
	}

	if len(split) > 0 {
		slices.Sort(split)
		out = append(out, fmt.Sprintf("This cluster has gone on apart: here, and on %s. Nothing passes between these partitions. "+
			"Choose the one whose state to keep, and run on the hosts of each other one: minictl cluster rejoin. It lists what would stop.",
			strings.Join(split, ", ")))
	}
	return out
}

// Found says what follows after cluster find has met a member in another epoch.
func Found(name string, how fence.Relation) string {
	switch how {
	case fence.Ahead:
		return "It has gone on without this host, which rejoins automatically."
	case fence.Behind:
		return "This cluster has gone on without it: minictl cluster status says how it comes back."
	}
	return "It is in another partition of this cluster. To abandon this one's state and join that: minictl cluster rejoin " + name
}

// ExplainRejoin adds what to type to the refusal of a rejoin, if this host may be waiting for the others in vain.
func (v View) ExplainRejoin(err error) error {
	elsewhere := slices.ContainsFunc(v.Status.OtherEpochs, func(x cluster.OtherEpoch) bool { return x.How != fence.Behind })
	if !errdefs.IsFailedPrecondition(err) || elsewhere || !v.awaitsManagers() {
		return err
	}
	return fmt.Errorf("%w; the hosts from before the recovery should follow this one. If they do not, %s", err, v.ifIgnored())
}

// awaitsManagers reports whether this host is a manager that sees another in an earlier epoch. That one follows, unless it
// has demoted or removed this host, which cannot be seen from here.
func (v View) awaitsManagers() bool {
	return !v.Self.IsWorker() && slices.ContainsFunc(v.Status.OtherEpochs, func(x cluster.OtherEpoch) bool {
		return x.How == fence.Behind && v.isManager(x.ID)
	})
}

// ifIgnored has the user look first: to leave gives up this host's state, and the others may only be slow.
func (v View) ifIgnored() string {
	return "see minictl cluster status there. If it lists this host as a worker or not at all, they ignore this host: " + byToken
}

func (v View) isManager(id cluster.NodeID) bool {
	return slices.ContainsFunc(v.Members, func(m cluster.Member) bool { return m.ID == id && !m.IsWorker() })
}
