package adopt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/plan"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// adoptAll prints the plan for the chosen projects, and moves them one group after the other.
func (s *server) adoptAll(ctx context.Context) error {
	if mayGoOn, err := s.returnInterrupted(ctx); !mayGoOn {
		return err
	}
	inv, err := s.docker.Inventory(ctx)
	if err != nil {
		return err
	}
	groups, err := s.chooseGroups(inv)
	if err != nil || len(groups) == 0 {
		return err
	}

	var plans []*groupPlan
	for _, group := range groups {
		p, err := s.planGroup(ctx, group, inv)
		if err != nil {
			return err
		}
		plans = append(plans, p)
	}
	movable := xslices.Filter(plans, func(p *groupPlan) bool { return len(p.Refusals) == 0 })
	moving := projectsOf(movable)
	staying := projectsOf(xslices.Filter(plans, func(p *groupPlan) bool { return len(p.Refusals) > 0 }))

	s.showPlans(plans, inv, slices.Concat(plan.Outsiders(inv, projectsOf(plans)), plan.Scripts(os.DirFS("/"))))
	if len(moving) == 0 || (len(staying) > 0 && len(s.projects) > 0) {
		return fmt.Errorf("%s cannot move, for the reasons above. Nothing was changed", strings.Join(staying, ", "))
	}
	if err := s.checkSpace(ctx, movable, inv); err != nil {
		return err
	}
	changes, err := s.showFirewallChanges(ctx, inv, moving)
	if err != nil {
		return err
	}
	if s.dryRun {
		s.console.PrintDryRun("")
		return nil
	}
	opensPorts, err := s.confirmFirewallChanges(ctx, changes)
	if err != nil {
		return err
	}
	if err := s.confirm(ctx, "Visitors of "+strings.Join(moving, ", ")+" wait from Docker's stop until minictl's start."); err != nil {
		return err
	}
	if opensPorts {
		if err := s.openPorts(ctx, changes.closing); err != nil {
			return err
		}
	}

	for i, p := range movable {
		if err := s.newHandover(&p.Move, p).Adopt(ctx); err != nil {
			if untried := projectsOf(movable[i+1:]); len(untried) > 0 {
				err = fmt.Errorf("%w\nThe other projects were not tried. To move them:\n    minictl adopt %s", err, strings.Join(untried, " "))
			}
			return fmt.Errorf("move %s: %w", p.Group, err)
		}
		s.showAdopted(p)
	}
	if len(staying) > 0 {
		s.console.Warn([]string{"Docker keeps running " + strings.Join(staying, ", ") + ": see the plan above"})
	}
	return nil
}

// isChosen reports whether the command line selects one of a move's projects.
func (s *server) isChosen(move adoption.Move) bool {
	return len(s.projects) == 0 || slices.ContainsFunc(move.Projects, func(name string) bool { return slices.Contains(s.projects, name) })
}

// returnInterrupted has Docker serve the projects that an interruption has left with neither engine. Their volumes must be copied
// anew, and visitors should not wait for that.
func (s *server) returnInterrupted(ctx context.Context) (mayGoOn bool, err error) {
	for _, move := range s.record.Moves {
		if !move.State.NeedsDockerStarted() || !s.isChosen(move) {
			continue
		}

		s.console.Say("The move of " + strings.Join(move.Projects, ", ") + " was interrupted. Docker serves first, and then the move begins anew.\n")
		if err := s.undoProject(ctx, move.Projects[0]); err != nil || s.dryRun {
			return false, err
		}
	}
	return true, nil
}

// chooseGroups returns the moves that were interrupted during their deploy, and then the groups of the projects that run.
func (s *server) chooseGroups(inv *docker.Inventory) (groups []plan.Group, err error) {
	running := inv.RunningProjects()
	var settled []string // the projects that need no new move
	for _, move := range s.record.Moves {
		names := strings.Join(move.Projects, ", ")
		isRunning := slices.ContainsFunc(move.Projects, func(name string) bool { return slices.Contains(running, name) })
		switch {
		case move.State == adoption.Deploying && !recall(inv, move) && (s.isChosen(move) || isRunning):
			return nil, fmt.Errorf("the move of %s was interrupted, and Docker's containers have been started or replaced since. "+
				"Go back, and then move again:\n    minictl adopt --undo %s", names, move.Projects[0])
		case move.State == adoption.Deploying && s.isChosen(move):
			s.console.Say("The move of " + names + " was interrupted, and goes on with its deploy.\n")
			groups = append(groups, plan.Group{Projects: move.Projects})
			settled = append(settled, move.Projects...)
		case move.State == adoption.Adopted && !isRunning && s.isChosen(move):
			s.console.Say("Adopted already: " + names)
			settled = append(settled, move.Projects...)
		}
	}

	names := xslices.Filter(s.projects, func(name string) bool { return !slices.Contains(settled, name) })
	switch {
	case len(settled) == 0 && len(running) == 0 && len(names) == 0:
		return nil, errors.New("no compose project runs in Docker: a stopped one must be started first, and docker ps -a lists its containers")
	case len(s.projects) > 0 && len(names) == 0:
		return groups, nil
	}
	more, err := plan.Groups(inv, running, names)
	return append(groups, more...), err
}

// recall makes the inventory show a move's containers as they were before their stop. It reports whether Docker has them unchanged.
func recall(inv *docker.Inventory, move adoption.Move) (isUnchanged bool) {
	present := inv.Of(move.Projects...)
	hasChanged := slices.ContainsFunc(present, func(c docker.Container) bool { return !move.HasStopped(c.ID, c.StartedAt) })
	if hasChanged || len(present) != len(move.Containers) {
		return false
	}
	for i, c := range inv.Containers {
		if j := slices.IndexFunc(move.Containers, func(was adoption.Container) bool { return was.ID == c.ID }); j >= 0 {
			inv.Containers[i].Container = move.Containers[j]
		}
	}
	return true
}

func projectsOf(plans []*groupPlan) (names []string) {
	for _, p := range plans {
		names = append(names, p.Projects...)
	}
	return names
}
