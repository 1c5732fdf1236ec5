package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
)

// planRoles makes the last hosts workers, and ends most episodes with a promotion or a demotion. It has random numbers of its
// own, so that a seed's other steps are the same with and without workers.
func planRoles(episodes []episode, seed uint64, hosts, workers int) {
	if workers == 0 {
		return
	}

	rng, is := rand.New(rand.NewPCG(seed, 0x726f6c6573)), firstRoles(hosts, workers)
	for i := range episodes {
		s := &step{op: opDemote, host: rng.IntN(hosts)}
		if is[s.host] {
			s.op = opPromote
		} else if len(is.managers()) == 1 {
			continue
		}
		is[s.host], episodes[i].role = !is[s.host], s
	}
}

// roles says of each host whether it is a worker. They change only between episodes.
type roles []bool

func firstRoles(hosts, workers int) roles {
	is := make(roles, hosts)
	for i := max(1, hosts-workers); i < hosts; i++ {
		is[i] = true
	}
	return is
}

// of returns a host's role, as the API spells it.
func (is roles) of(host int) string {
	if is[host] {
		return "worker"
	}
	return "manager"
}

func (is roles) managers() (out []int) {
	for i, worker := range is {
		if !worker {
			out = append(out, i)
		}
	}
	return out
}

// manager returns where a host's user types commands for the cluster: on that host, or on the next manager.
func (is roles) manager(host int) int {
	for is[host] {
		host = (host + 1) % len(is)
	}
	return host
}

// fit adapts a membership change to the roles. Its second host becomes another manager, and a change that needs more managers
// than there are becomes a milder one.
func (is roles) fit(s step) step {
	if s.op == opSplit {
		s.host = is.manager(s.host)
	}

	others := slices.DeleteFunc(is.managers(), func(i int) bool { return i == s.host })
	switch {
	case s.op == opMove, s.op == opMoveOff:
		return s
	case len(others) == 0, s.op == opSplit && len(others) < 2:
		return step{op: opMove, host: s.host}
	case s.op == opNodeRm && !is[s.host] && len(others) < 2: // it may be the only voter
		s.op = opLeave
	}

	if !slices.Contains(others, s.arg) {
		s.arg = others[0]
	}
	return s
}

// changeRole promotes or demotes a host. The checks that follow show that its containers and replicas have stayed.
func (w *world) changeRole(ctx context.Context, s step) {
	w.count.add(&w.count.calls, s.op)
	via := w.daemons[w.roles.manager(s.host)] // a manager demotes itself
	w.roles[s.host] = s.op == opDemote

	request := map[string]string{"Node": w.hosts[s.host].Name(), "Role": w.roles.of(s.host)}
	if err := via.call(ctx, "POST", "/cluster/role", request, nil); err != nil {
		w.violate("%s: %w", s, err)
	}
}

// checkRoles checks that a host knows each host's role, and that the right number of managers vote.
func (w *world) checkRoles(s status) error {
	voters := 0
	for _, n := range s.Nodes {
		var number int
		if _, err := fmt.Sscanf(n.Name, "host%d", &number); err != nil || n.NodeRole != w.roles.of(number-1) {
			return fmt.Errorf("%s has the role %q: %v", n.Name, n.NodeRole, s.Summary)
		}
		if n.Role == "voter" {
			voters++
		}
	}

	if want := 1 + (len(w.roles.managers())-1)/2*2; voters != want {
		return fmt.Errorf("%d hosts vote, want %d: %v", voters, want, s.Summary)
	}
	return nil
}
