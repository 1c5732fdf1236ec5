package adopt

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/cli/adopt/plan"
	"github.com/minictl/minictl/cmd/internal/cli/compose"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/runtime/diskspace"
)

func (s *server) undoAll(ctx context.Context) error {
	for _, project := range s.projects {
		if move := s.record.Of(project); move != nil && move.State == adoption.Returned {
			s.console.Say(project + " is back in Docker already.")
			continue
		}
		if err := s.undoProject(ctx, project); err != nil {
			return err
		}
	}
	return nil
}

// undoProject prints the plan of a project's way back, and carries it out.
func (s *server) undoProject(ctx context.Context, project string) error {
	inv, err := s.docker.Inventory(ctx)
	if err != nil {
		return err
	}
	host, err := s.readHost(ctx)
	if err != nil {
		return err
	}
	u, err := plan.NewUndo(project, inv, host, plan.Moment{Time: time.Now(), Boot: s.boot})
	if err != nil {
		return err
	}
	u.NoteImages(func(ref string) []string {
		img, _ := s.client.ImageInspect(ctx, ref) // another host may run the service
		return img.RootFS.Layers
	})

	names := strings.Join(u.Move.Projects, ", ")
	s.showUndo(u)
	if len(u.Refusals) > 0 {
		return fmt.Errorf("%s cannot go back, for the reasons above. Nothing was changed", names)
	}
	if err := s.checkSpaceInDocker(u.Move); err != nil {
		return err
	}
	if s.dryRun {
		s.console.PrintDryRun("")
		return nil
	}
	if u.Move.State.MinictlHasData() {
		if ctx, err = compose.ConfirmDown(ctx, s.console, u.Move.Projects); err != nil {
			return err
		}
		if err := s.confirm(ctx, "Docker's volumes are overwritten with the present data."); err != nil {
			return err
		}
	}

	if err := s.newHandover(&u.Move, nil).Undo(ctx); err != nil {
		return fmt.Errorf("move %s back: %w", names, err)
	}
	s.showReturned(u.Move)
	return nil
}

// checkSpaceInDocker fails if Docker's disk cannot take what the volumes have grown by.
func (s *server) checkSpaceInDocker(move adoption.Move) error {
	if !move.State.MinictlHasData() {
		return nil
	}
	var needed int64
	for _, v := range move.Volumes {
		needed += sizeOf(v.Dir)
		if v.KeepAs == "" {
			needed -= sizeOf(v.DockerDir)
		}
	}
	return s.showSpace(diskspace.At(s.docker.Root), s.docker.Root, max(needed, 0))
}
