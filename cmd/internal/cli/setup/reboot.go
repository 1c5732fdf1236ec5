package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/rebalance"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// reboot is one run of node reboot. All that it asks of the cluster ends by itself, so it may be killed at any time.
type reboot struct {
	*fleet
	force   bool
	program string // see programWithTarget

	clustered bool
	claim     api.StackClaim
	silence   silence
	dns       api.DNSStatus // as it was when the plan was made
	withdrawn string        // the ID of the host that this run has taken out of DNS, if any
	remaining []plan.Reboot // the hosts that have not been told to reboot
	moved     []string      // the services whose replicas have moved
	// returns take the projects whose services have moved back to the hosts that they had at first.
	returns []api.ProjectMove
}

func (r *reboot) run(ctx context.Context, names []string) error {
	st, err := r.cluster.Status(ctx)
	if err != nil {
		return err
	}
	r.clustered = plan.Clustered(&st)

	if err := r.makePlan(ctx, st, names); err != nil {
		return fmt.Errorf("cannot reboot: %w", err)
	}
	if r.clustered {
		if r.dns, err = r.cluster.DNSStatus(ctx); err != nil {
			return fmt.Errorf("cannot reboot: %w", err)
		}
	}
	r.silence = newSilence(ctx, r.cluster)
	if yes, err := r.confirm(ctx, st); !yes {
		return err
	}

	unlock, err := r.lock(ctx)
	if err != nil {
		return fmt.Errorf("cannot reboot: %w", err)
	}
	defer unlock()

	var last plan.Reboot
	for len(r.remaining) > 0 {
		if last, err = r.rebootNext(ctx); err != nil {
			return r.stop(ctx, err)
		}
	}
	if last.RunsClient {
		return nil
	}

	r.silenceFor(ctx, silenceAfterwards)
	return r.rebalance(ctx, last)
}

// makePlan visits and checks all hosts, before any is touched.
func (r *reboot) makePlan(ctx context.Context, st api.ClusterStatus, names []string) error {
	members, refusal, err := r.visitAll(ctx, st, names, "or name only the other hosts")
	if err != nil {
		return err
	}

	for _, member := range members {
		planned, err := r.inspect(ctx, member)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err = cmp.Or(err, planned.Check(st)); err != nil {
			refusal = append(refusal, fmt.Sprintf("%s: %v", member.Node.Name, err))
		}
		r.remaining = append(r.remaining, planned)
	}
	if len(refusal) > 0 {
		return refusal
	}

	plan.OrderReboots(r.remaining, st.Leader)
	return r.checkPeers(ctx, st, r.remaining...)
}

func (r *reboot) confirm(ctx context.Context, st api.ClusterStatus) (bool, error) {
	var warnings []string
	fmt.Fprintln(r.c.Out, "\nPlan:")
	if r.silence.hasAlerts {
		fmt.Fprintln(r.c.Out, "  - silence the alerts meanwhile")
	}

	for _, planned := range r.remaining {
		title, effects := planned.Describe()
		if busy := strings.Join(planned.Busy, ", "); busy != "" && r.force {
			effects = append(effects, "may be interrupted: "+busy)
		} else if busy != "" {
			effects = append(effects, "is waited for: "+busy)
		}

		dnsEffects, dnsWarnings := r.describeDNS(planned.Node)
		effects = append(effects, dnsEffects...)
		warnings = append(warnings, dnsWarnings...)
		fmt.Fprintf(r.c.Out, "  - %s\n", console.Printable(title))
		for _, effect := range effects {
			fmt.Fprintf(r.c.Out, "      %s\n", console.Printable(effect))
		}
		warnings = append(warnings, planned.Warnings(st)...)
	}

	if st.Store != "" {
		warnings = append(warnings, "the external store's own members are not checked: if they run on these hosts, reboot one host for each command")
	}
	if len(st.Routes) > 0 && len(r.dns.Addresses) < 2 {
		warnings = append(warnings, "a host answers no visitors while it is down: a site stays up only if DNS or a load balancer also leads to another")
	}
	return r.o.askToGoOn(ctx, r.c, warnings)
}

// rebootNext reboots the host whose turn it is, waits until it has recovered, and returns it.
func (r *reboot) rebootNext(ctx context.Context) (plan.Reboot, error) {
	target, before, err := r.prepare(ctx)
	name := r.remaining[0].Node.Name
	if err != nil {
		return target, fmt.Errorf("stopped before %s: %w", name, err)
	}

	say(r.c, "Rebooting %s", name)
	if target.RunsClient {
		fmt.Fprintln(r.c.Out, "This command ends with it. Afterwards, run:"+r.commandLine("cluster status")+r.rebalanceAdvice())
	}

	began := time.Now()
	h := r.hosts[target.Node.ID]
	// A reboot may end the connection before the answer arrives, so only the boot ID can tell what sendErr means.
	refusal, sendErr := h.session.Script(ctx, rebootSteps, "reboot", target.Boot.ID)
	if refusal != "" {
		return target, fmt.Errorf("stopped before %s: %s", name, strings.TrimSpace(refusal))
	}
	r.remaining = r.remaining[1:]
	if target.RunsClient {
		return target, sendErr
	}

	boot, err := h.awaitBoot(ctx, target.Boot, r.o.timeout)
	if errors.Is(err, errNotRebooted) {
		r.remaining = slices.Insert(r.remaining, 0, target)
	}
	if err != nil {
		return target, fmt.Errorf("stopped at %s: %w\nLook at its console. This shows what is down, and what to do if the host is lost:\n"+
			"    minictl cluster status", name, errors.Join(err, sendErr))
	}

	kernel := boot.Kernel + ", as before"
	if boot.Kernel != target.Boot.Kernel {
		kernel = target.Boot.Kernel + " → " + boot.Kernel
	}
	say(r.c, "%s is back after %s: Linux %s", name, time.Since(began).Round(time.Second), kernel)
	if err := r.awaitRecovery(ctx, target, before); err != nil {
		return target, err
	}
	r.returnToDNS(ctx)
	return target, nil
}

// prepare puts the next host first in r.remaining, and moves its replicas. It returns the state just before the reboot.
func (r *reboot) prepare(ctx context.Context) (target plan.Reboot, before plan.Health, err error) {
	var st api.ClusterStatus
	err = await(ctx, r.o.timeout, func() (err error) {
		st, err = r.cluster.Status(ctx)
		plan.OrderReboots(r.remaining, st.Leader)
		return cmp.Or(err, plan.CheckManager(st))
	})
	if err != nil {
		return target, before, err
	}

	planned := r.remaining[0]
	if err := r.leaveDNS(ctx, planned.Node); err != nil {
		return target, before, err
	}
	if target, err = r.evacuate(ctx, planned); err != nil {
		return target, before, err
	}
	if down := target.UnplannedOutages(planned); len(down) > 0 && !r.force {
		return target, before, fmt.Errorf("no other host runs %s, and the plan has announced no such pause. Add --force, or see why:\n"+
			"    minictl service ps --no-trunc %s", strings.Join(down, ", "), strings.Join(down, " "))
	}

	// The wait for a job or a move may have outlasted the withdrawal.
	if err := r.renewWithdrawal(ctx); err != nil {
		return target, before, err
	}

	r.silence.client = r.managerBesides(st, target.Node.ID)
	r.silenceFor(ctx, 2*r.o.timeout) // for the boot, and for the recovery
	if before, err = r.health(ctx, target.Member); err != nil {
		return target, before, err
	}
	// The moves may have taken minutes, in which another manager may have failed.
	target.Node = plan.Node(before.Seen, target.Node.ID)
	target.Host.Status = &before.Own
	if err := cmp.Or(plan.CheckManager(before.Seen), target.Check(before.Seen), r.holdClaim(ctx)); err != nil {
		return target, before, err
	}
	return target, before, r.checkPeers(ctx, before.Seen, target)
}

// evacuate waits for the work under way, moves the replicas that can move, and returns what is left on the host.
func (r *reboot) evacuate(ctx context.Context, planned plan.Reboot) (plan.Reboot, error) {
	target, err := r.awaitIdle(ctx, planned.Member)
	movable := target.Movable()
	if err != nil || len(movable) == 0 {
		return target, err
	}

	say(r.c, "Moving %s off %s", strings.Join(movable, ", "), planned.Node.Name)
	if err := r.cluster.Evacuate(ctx, planned.Node.ID); err != nil {
		return target, err
	}
	r.moved = append(r.moved, movable...)
	slices.Sort(r.moved)
	r.moved = slices.Compact(r.moved)
	r.planReturns(target)

	if err := r.awaitMoves(ctx, planned.Node.ID); err != nil && !r.force {
		return target, err
	}
	return r.awaitIdle(ctx, planned.Member)
}

// planReturns records the projects that are leaving a host, except for those that an earlier reboot has sent there.
func (r *reboot) planReturns(target plan.Reboot) {
	leaving := map[string][]string{} // services, by project
	for _, s := range target.Services {
		hasLeftBefore := slices.ContainsFunc(r.returns, func(move api.ProjectMove) bool { return move.Project == s.Project })
		if s.Project != "" && !hasLeftBefore {
			leaving[s.Project] = append(leaving[s.Project], s.Name)
		}
	}
	for _, project := range slices.Sorted(maps.Keys(leaving)) {
		r.returns = append(r.returns, api.ProjectMove{Project: project, To: target.Node.Name, Services: leaving[project]})
	}
}

// awaitIdle inspects a host until its reboot would interrupt no work.
func (r *reboot) awaitIdle(ctx context.Context, member plan.Member) (target plan.Reboot, err error) {
	var announced string
	err = await(ctx, r.o.timeout, func() (err error) {
		target, err = r.inspect(ctx, member)
		if err != nil || len(target.Busy) == 0 || r.force {
			return err
		}

		busy := strings.Join(target.Busy, ", ")
		if busy != announced {
			say(r.c, "Waiting for %s", busy)
			announced = busy
		}
		return fmt.Errorf("this has not ended: %s. Give it a longer --timeout, or interrupt it with --force", busy)
	})
	return target, err
}

func (r *reboot) awaitMoves(ctx context.Context, nodeID string) error {
	return await(ctx, r.o.timeout, func() error {
		state, err := r.cluster.Evacuation(ctx, nodeID)
		if err != nil || len(state.Moving) == 0 {
			return err
		}
		return fmt.Errorf("replicas are still moving. See why:\n    minictl service ps --no-trunc %s", strings.Join(state.Moving, " "))
	})
}

func (r *reboot) awaitRecovery(ctx context.Context, target plan.Reboot, before plan.Health) error {
	var now plan.Health
	err := r.awaitWell(ctx, func() (err error) {
		if now, err = r.health(ctx, target.Member); err != nil {
			return err
		}
		return target.CheckRecovered(before, now)
	})
	if err != nil {
		return fmt.Errorf("stopped at %s, which has rebooted: %w%s\nSee what is wrong:\n    minictl cluster status",
			target.Node.Name, err, r.hosts[target.Node.ID].log(ctx))
	}

	say(r.c, "%s is well.", target.Node.Name)
	if commands := target.StartCommands(now.Containers); len(commands) > 0 {
		advice := "To start what has stayed stopped:"
		for _, command := range commands {
			advice += r.commandLine(command)
		}
		fmt.Fprintln(r.c.Out, advice)
	}
	return nil
}

// rebalance spreads the moved replicas again. Otherwise the last host would stay empty, and one host might have all of a service.
func (r *reboot) rebalance(ctx context.Context, last plan.Reboot) error {
	if len(r.moved) == 0 {
		return nil
	}

	// The projects come first. The rebalancing of a service keeps it with its project, and one without data is wherever it runs.
	var err error
	for _, move := range r.returns {
		err = errors.Join(err, r.returnProject(ctx, move))
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}

	say(r.c, "Rebalancing %s", strings.Join(r.moved, ", "))
	for _, service := range r.moved {
		err = errors.Join(err, r.cluster.Rebalance(ctx, service))
	}
	if err = errors.Join(err, r.awaitMoves(ctx, last.Node.ID)); err != nil {
		return fmt.Errorf("the reboots are done, but the rebalancing is not: %w%s", err, r.rebalanceAdvice())
	}
	say(r.c, "Done.")
	return nil
}

func (r *reboot) returnProject(ctx context.Context, move api.ProjectMove) error {
	say(r.c, "Moving %s back to %s", move.Project, move.To)
	ctx, cancel := context.WithTimeout(ctx, r.o.timeout)
	defer cancel()
	if err := rebalance.MoveServices(ctx, r.c, r.cluster, move, "run minictl cluster rebalance to finish"); err != nil {
		return fmt.Errorf("move %s back to %s: %w", move.Project, move.To, err)
	}
	return nil
}

func (r *reboot) rebalanceAdvice() string {
	if len(r.moved) == 0 {
		return ""
	}
	advice := "\nTo spread the moved replicas again:"
	if len(r.returns) > 0 {
		advice += r.commandLine("cluster rebalance --no-volumes")
	}
	return advice + r.commandLine("service rebalance", strings.Join(r.moved, " "))
}

// stop ends the run early, and says how to go on.
func (r *reboot) stop(ctx context.Context, cause error) error {
	if len(r.remaining) > 0 && r.remaining[0].Node.ID == r.withdrawn { // it has not been told to reboot
		r.returnToDNS(ctx)
	}

	var resume string
	if len(r.remaining) > 0 {
		resume = "\nTo go on, once all hosts are up:" + r.resumeCommand(r.remaining)
	}
	resume += r.rebalanceAdvice()

	if ctx.Err() == nil {
		r.silenceFor(ctx, 0) // what is down now is no longer planned
		return fmt.Errorf("%w%s", cause, resume)
	}

	fmt.Fprintf(r.c.Out, "Interrupted. A move or a reboot that has begun finishes by itself, and no host is drained.%s\n", resume)
	if left := time.Until(r.silence.until); left > 0 {
		fmt.Fprintf(r.c.Out, "Alerts stay silent for %s. To end that:%s\n", left.Round(time.Second), r.commandLine("alert silence 0"))
	}
	return context.Cause(ctx)
}

// managerBesides returns a manager that can end the silence if the given host does not return. That host may be the context's.
func (r *reboot) managerBesides(st api.ClusterStatus, nodeID string) alertClient {
	for _, n := range st.Nodes {
		isManager := n.NodeRole == api.RoleManager && !plan.Witness(n)
		if h := r.hosts[n.ID]; h != nil && isManager && plan.Up(n) && n.ID != nodeID {
			return h.cluster
		}
	}
	return r.cluster
}

func (r *reboot) silenceFor(ctx context.Context, d time.Duration) {
	if err := r.silence.set(ctx, d); err != nil && ctx.Err() == nil {
		r.c.Warn([]string{"cannot change the silence of the alerts: " + r.c.Explain(err)})
	}
}
