package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// layout counts a cluster's nodes. A witness counts as a manager.
type layout struct{ hosts, managers, voters, dialOut, down int }

func count(st api.ClusterStatus) (l layout) {
	for _, n := range st.Nodes {
		l.hosts++
		if !Up(n) {
			l.down++
		}
		if votes(n) {
			l.voters++
		}
		if n.NodeRole != api.RoleWorker {
			l.managers++
		}
		if n.NodeRole != api.RoleWorker && n.DialOut {
			l.dialOut++
		}
	}
	return l
}

// Settled reports whether a new manager need not be waited for: the leader gives out votes a little after a join.
func Settled(st api.ClusterStatus) bool {
	l := count(st)
	return st.Store != "" || l.down > 0 || l.voters >= min(5, l.managers-1+l.managers%2)
}

// Survives says what the cluster's layout survives, and what to add.
func Survives(st api.ClusterStatus) string {
	const (
		another = "`minictl node add ssh://USER@HOST`"
		volumes = " A volume lives on one host: `minictl volume copy NAME --every 15m` keeps copies on another."
		stalls  = "If %s fails, the other hosts' containers go on, but nothing is deployed and no replica is replaced until %s. "
	)

	l, leader := count(st), Node(st, st.Leader).Name
	switch {
	case l.hosts == 1:
		return "With one host, everything stops if it fails. Three managers survive the loss of any one: add two with " + another + "."
	case st.Store != "" || l.down > 0 || l.dialOut > 0 || !Settled(st):
		return "`minictl cluster status` says which hosts this cluster can lose."
	case l.managers == 1:
		return fmt.Sprintf(stalls, leader, "it is back or a backup is restored") +
			"Three managers survive the loss of any one: add two with " + another + ", or use `minictl node promote`."
	case l.managers == 2:
		return fmt.Sprintf(stalls, leader, "it is back or you run `minictl cluster recover`") +
			"A third manager lets any one host fail: add it with " + another + "."
	case l.voters >= 5:
		return fmt.Sprintf("With %d managers, the cluster survives the loss of any two hosts.", l.managers) + volumes
	}
	return fmt.Sprintf("With %d managers, the cluster survives the loss of any one host.", l.managers) + volumes
}

// Unheard reports whether a node counts as down that did not before. It may be new, or only busy.
func Unheard(before, st api.ClusterStatus) bool {
	return slices.ContainsFunc(st.Nodes, func(n api.ClusterNodeStatus) bool {
		was := Node(before, n.ID)
		return !Up(n) && (was.ID == "" || Up(was))
	})
}

// ProxyIsStarting reports whether doctor has found a host's proxy still starting. That is a warning, whereas a proxy that
// has failed is an error.
func ProxyIsStarting(report api.DoctorReport, host string) bool {
	return slices.ContainsFunc(report.Findings, func(f api.Finding) bool {
		return f.Code == "proxy-down" && f.Severity == api.SeverityWarning && slices.Contains(f.Hosts, host)
	})
}

// MayPass reports whether doctor has found something that may end by itself: on a new host an error that no command cures;
// and on any host that was up before, a probe that is late or a tunnel that is not made yet.
func MayPass(before api.ClusterStatus, report api.DoctorReport, host string) bool {
	wereUp := func(names []string) bool {
		return !slices.ContainsFunc(before.Nodes, func(n api.ClusterNodeStatus) bool { return !Up(n) && slices.Contains(names, n.Name) })
	}

	uncured := func(f api.Finding) bool { return f.Undo == "" && f.Code != "firewall" } // a worker has the cure for its own
	late := func(f api.Finding) bool {
		isOfProbe := f.Unexplained || slices.Contains([]string{"gossip-port", "tunnel-port", "tunnel-down", "unexplained"}, f.Code)
		return isOfProbe && uncured(f) && wereUp(f.Hosts)
	}
	skipped := func(s api.DoctorStep) bool { return s.Result == api.StepSkipped && wereUp(strings.Fields(s.What)) }

	found := report.Findings
	return slices.ContainsFunc(Errors(before, found, host), uncured) ||
		slices.ContainsFunc(found, late) || slices.ContainsFunc(report.Steps, skipped)
}
