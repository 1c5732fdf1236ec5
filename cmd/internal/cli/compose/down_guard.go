package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
	volumecli "github.com/minictl/minictl/cmd/internal/cli/volume"
)

// People type down -v every day on their laptops. This file has what stands between that habit and a cluster's data.

// removal is what one down removes.
type removal struct {
	downOptions
	services []service
	all      bool // no service stays
}

// approve prints the target, and has the user confirm what needs it. It returns the context that carries the confirmation.
func (p *project) approve(ctx context.Context, r removal) (context.Context, error) {
	if what := p.files.EmptyName(); what != "" && r.volumes {
		return ctx, fmt.Errorf("%s is empty, so nothing was removed. If you do mean %s and its data, write -p %[2]s", what, p.name)
	} else if what != "" {
		p.c.Warn([]string{what + " is empty, so this removes " + p.name})
	}

	if err := p.checkNoRouteOpens(ctx, r.services); err != nil {
		return ctx, err
	}

	stack, err := p.cluster.Stack(ctx, p.name)
	if err != nil {
		return ctx, err
	}
	target := deploy.Target{Name: p.name, Stack: stack}
	if p.model != nil {
		target.Sources = p.model.Sources()
	}
	if p.progress != "quiet" {
		fmt.Fprintln(p.c.Err, target.Describe(p.c.Cluster()))
	}

	asksAboutData := r.volumes && !r.yes && p.c.CanAsk()
	if p.dryRun || !stack.Policy.Protected && !asksAboutData {
		return ctx, nil
	}
	doomed, err := p.doomedVolumes(ctx, r)
	if err != nil {
		return ctx, err
	}
	var losses []string
	for _, v := range doomed {
		losses = append(losses, "volume "+v.Name+" on "+v.host.name+" would be deleted")
	}

	if stack.Policy.Protected {
		what := "the stack"
		if !r.all {
			what = strings.Join(namesOf(r.services), ", ")
		}
		return p.c.ConfirmStacks(ctx, []string{p.name}, slices.Insert(losses, 0, api.Protected(p.name, what+" would be removed")))
	}
	return ctx, p.askAboutData(ctx, losses)
}

// checkNoRouteOpens anticipates the daemon's refusal of one service, which would come after others are gone.
func (p *project) checkNoRouteOpens(ctx context.Context, going []service) error {
	if !slices.ContainsFunc(going, func(s service) bool { return len(routing.Of(s.Service.Spec)) > 0 }) {
		return nil
	}
	all, err := p.cl.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return err
	}
	return routing.CheckRemoval(all.Items, func(other swarm.Service) bool {
		return slices.ContainsFunc(going, func(s service) bool { return s.Service.ID == other.ID })
	})
}

func (p *project) askAboutData(ctx context.Context, losses []string) error {
	if len(losses) == 0 {
		return nil
	}
	question := fmt.Sprintf("%s has data:\n  %s\nAre you sure you want to continue? [y/N] ", p.name, strings.Join(losses, "\n  "))
	answer, _ := p.c.Ask(ctx, p.c.Err, question) // no answer is a no
	if !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
		return errors.New("nothing was removed. To keep the volumes, leave out -v")
	}
	return nil
}

// doomedVolumes returns the volumes that a removal deletes, unless another service mounts them.
func (p *project) doomedVolumes(ctx context.Context, r removal) ([]located, error) {
	if !r.volumes {
		return nil, nil
	}
	c, err := p.claimToRemove(ctx, r)
	if err != nil {
		return nil, err
	}
	hosts, err := p.hosts(ctx)
	if err != nil {
		return nil, err
	}
	found, err := p.volumes(ctx, hosts, c)
	return slices.DeleteFunc(found, func(v located) bool { return p.standsForFolder(v) || c.spares(v.Volume) }), err
}

// takeLastCopies copies the doomed volumes that need it. Their services are gone by now, so the copies lack no write.
func (p *project) takeLastCopies(ctx context.Context, r removal) error {
	if !r.volumes || r.skipCopy {
		return nil
	}
	statuses, err := p.cluster.VolumeCopyStatus(ctx)
	if err != nil {
		return err
	}
	statuses = slices.DeleteFunc(statuses, func(s api.VolumeCopyStatus) bool { return !needsLastCopy(s) })
	if len(statuses) == 0 {
		return nil
	}

	doomed, err := p.doomedVolumes(ctx, r)
	if err != nil {
		return err
	}
	for _, v := range doomed {
		if !slices.ContainsFunc(statuses, func(s api.VolumeCopyStatus) bool { return s.Volume == v.Name && s.Host == v.host.name }) {
			continue
		}
		if err := p.copyVolume(ctx, v); err != nil {
			return fmt.Errorf("take a last copy of %s: %w\nThe services are removed, and all volumes stay. "+
				"To delete them without a copy, add --skip-copy", v.Name, err)
		}
		p.report("Volume "+v.Name+" on "+v.host.name, "Copied")
	}
	return nil
}

// needsLastCopy reports whether the user has asked for copies of a volume. Nearly every volume has default copies, and a last copy would
// stay for good.
func needsLastCopy(s api.VolumeCopyStatus) bool {
	hasOwnSchedule := s.Schedule != nil && !s.Schedule.Default
	return hasOwnSchedule || s.Count > s.DefaultCount
}

func (p *project) copyVolume(ctx context.Context, v located) error {
	if p.dryRun {
		return nil
	}
	progress, err := p.cluster.VolumeCopy(ctx, api.VolumeCopyRequest{Volume: v.Name, From: v.host.name})
	if err != nil {
		return err
	}
	c := *p.c
	c.Out = c.Err // as all that down prints
	return volumecli.Follow(&c, progress, "repeat the command")
}
