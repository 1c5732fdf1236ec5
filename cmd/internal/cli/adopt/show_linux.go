package adopt

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/plan"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/volume"
)

// showPlans prints each group's steps and deploys, then what will not follow, and last what cannot move.
func (s *server) showPlans(plans []*groupPlan, inv *docker.Inventory, hostNotes []string) {
	var notes []string
	for _, p := range plans {
		if len(p.Refusals) == 0 {
			s.showSteps(p, inv)
		}
		if p.previews.Len() > 0 {
			fmt.Fprintln(s.console.Out, &p.previews)
		}
		notes = append(notes, p.Notes...)
	}
	s.showList("What will not follow:", append(notes, hostNotes...))
	for _, p := range plans {
		s.showList(p.Group.String()+" cannot move:", p.Refusals)
	}
}

func (s *server) showSteps(p *groupPlan, inv *docker.Inventory) {
	title := "Move of " + p.Group.String()
	if len(p.Shared) > 0 {
		title += ", which share " + strings.Join(p.Shared, ", ")
	}
	s.console.Say(title + ":")

	if p.Move.State != adoption.Deploying {
		for _, img := range p.Images {
			s.showStep("copy", "image %s as Docker runs it (%.12s, %s)", img.Tag, strings.TrimPrefix(img.ID, "sha256:"), humanSize(inv.Images[img.ID].Size))
		}
		for _, v := range p.Move.Volumes {
			var replaces string
			if p.host.Volumes[v.Name].HasFiles {
				replaces = ", over minictl's earlier copy"
			}
			s.showStep("copy", "%s (%s)%s", describeVolume(v), humanSize(sizeOf(v.DockerDir)), replaces)
		}
		s.showStep("stop", "%s in Docker, and turn the restart policy off", containerNames(p.Move, false))
	}
	for _, n := range p.Networks {
		if n.External {
			s.showStep("create", "network %s", n.Name)
		}
	}
	for _, h := range p.Hostnames {
		s.showStep("keep", "the host name %s for %s.%d", h.Hostname, h.Service, h.Slot)
	}
	s.showChecks(p.Move)
}

func (s *server) showUndo(u *plan.Undo) {
	s.console.Say("Move of " + strings.Join(u.Move.Projects, ", ") + " back to Docker:")
	if u.Move.State.MinictlHasData() {
		for _, v := range u.Move.Volumes {
			s.showStep("copy", "%s (%s), if it has changed", describeVolume(v), humanSize(sizeOf(v.Dir)))
		}
		s.showStep("remove", "%s from minictl, with the release history", strings.Join(u.Move.Projects, ", "))
	}
	s.showStep("start", "%s in Docker, and turn the restart policy on", cmp.Or(containerNames(u.Move, true), "nothing"))
	s.showChecks(u.Move)
	s.showList("What will not follow:", u.Notes)
	s.showList("What stands in the way:", u.Refusals)
}

func (s *server) showChecks(move adoption.Move) {
	for _, check := range move.Checks {
		s.showStep("check", "%s, if it answers now", check)
	}
	fmt.Fprintln(s.console.Out)
}

func (s *server) showStep(verb, format string, args ...any) {
	fmt.Fprintf(s.console.Out, "  %-8s %s\n", verb, console.Printable(fmt.Sprintf(format, args...)))
}

// showList prints a title and its items, or nothing. The commands in an item stay on lines of their own.
func (s *server) showList(title string, items []string) {
	if len(items) == 0 {
		return
	}
	fmt.Fprintln(s.console.Out, title)
	for _, item := range items {
		text, rest, hasMore := strings.Cut(item, "\n")
		s.console.Say("* " + text)
		if hasMore {
			fmt.Fprintln(s.console.Out, "  "+strings.ReplaceAll(rest, "\n", "\n  "))
		}
	}
	fmt.Fprintln(s.console.Out)
}

func (s *server) showAdopted(p *groupPlan) {
	s.console.Say(fmt.Sprintf("\nminictl runs %s%s. Docker keeps its stopped containers and its volumes. To go back, with the data as it is then:\n"+
		"    minictl adopt --undo %s", p.Group, describeChecks(p.Move), p.Projects[0]))
}

func (s *server) showReturned(move adoption.Move) {
	s.console.Say(fmt.Sprintf("\nDocker runs %s%s.", strings.Join(move.Projects, ", "), describeChecks(move)))
	var names []string
	for _, v := range move.Volumes {
		names = append(names, v.Name)
	}
	if len(names) > 0 && s.undo {
		fmt.Fprintf(s.console.Out, "minictl keeps its copies of the volumes, which another move would replace. To free their space:\n"+
			"    minictl volume rm %s\n", strings.Join(names, " "))
	}
}

// checkSpace fails if minictl's disk cannot take the copies.
func (s *server) checkSpace(ctx context.Context, plans []*groupPlan, inv *docker.Inventory) error {
	var needed int64
	isCounted := map[string]bool{}
	for _, p := range plans {
		if p.Move.State == adoption.Deploying {
			continue
		}
		for _, img := range p.Images {
			if _, err := s.client.ImageInspect(ctx, img.ID); err != nil && !isCounted[img.ID] {
				needed += 2 * inv.Images[img.ID].Size // its layers are stored, and also unpacked
			}
			isCounted[img.ID] = true
		}
		for _, v := range p.Move.Volumes {
			needed += max(sizeOf(v.DockerDir)-sizeOf(p.host.Volumes[v.Name].Dir), 0)
		}
	}
	return s.showSpace(diskspace.At(s.dataRoot), s.dataRoot, needed)
}

// showSpace prints what is needed and what is free, and fails if that is too little.
func (s *server) showSpace(disk diskspace.FileSystem, dir string, needed int64) error {
	free, _, err := diskspace.Available(disk)
	if err != nil {
		return fmt.Errorf("measure the free space of %s: %w", dir, err)
	}
	text := fmt.Sprintf("copies need %s, and %s has %s free", humanSize(needed), dir, humanSize(free))
	if needed > free {
		return fmt.Errorf("the %s: make room there, or enlarge the disk. Nothing was changed", text)
	}
	s.console.Say("The " + text + ".")
	return nil
}

func describeVolume(v adoption.Volume) string {
	if api.RandomName(v.DockerName) {
		return fmt.Sprintf("volume %s, which is anonymous in Docker", v.Name)
	}
	return "volume " + v.Name
}

func describeChecks(move adoption.Move) string {
	if len(move.Checks) == 0 {
		return ", with no port to check"
	}
	return fmt.Sprintf(", and %s of ports and sites passed", plural.Count(len(move.Checks), "check"))
}

func containerNames(move adoption.Move, onlyRunning bool) string {
	var names []string
	for _, c := range move.Containers {
		if c.Runs || !onlyRunning {
			names = append(names, c.Name)
		}
	}
	return strings.Join(names, ", ")
}

// sizeOf returns the disk space that a directory takes, as far as it can be read.
func sizeOf(dir string) int64 {
	size, _ := volume.AllocatedIn(dir, func() {}) // the copy reports what cannot be read
	return size
}

func humanSize(bytes int64) string { return units.HumanSizeWithPrecision(float64(bytes), 3) }
