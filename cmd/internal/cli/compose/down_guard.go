package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
)

// People type down -v every day on their laptops. This file has what stands between that habit and a cluster's data.

// approve prints the target, and has the user confirm what needs it. It returns the context that carries the confirmation.
func (p *project) approve(ctx context.Context, going []service, r api.Removal, yes bool) (context.Context, error) {
	if what := p.files.EmptyName(); what != "" && r.Volumes != nil {
		return ctx, fmt.Errorf("%s is empty, so nothing was removed. If you do mean %s and its data, write -p %[2]s", what, p.name)
	} else if what != "" {
		p.c.Warn([]string{what + " is empty, so this removes " + p.name})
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

	asksAboutData := r.Volumes != nil && !yes && p.c.CanAsk()
	if p.dryRun {
		return ctx, nil
	}
	all, _ := p.cluster.StackUsers(ctx, p.name) // after an error, the daemon still refuses the removal
	needed, reasons := all.OfRemoved(fullNamesOf(going))
	if len(needed) == 0 && !stack.Policy.Protected && !asksAboutData {
		return ctx, nil
	}
	losses, err := p.describeLosses(ctx, r.Volumes)
	if err != nil {
		return ctx, err
	}

	if stack.Policy.Protected {
		what := "the stack"
		if !r.All {
			what = strings.Join(namesOf(going), ", ")
		}
		needed = slices.Insert(needed, 0, p.name)
		reasons = slices.Insert(reasons, 0, api.Protected(p.name, what+" would be removed"))
	}
	ctx, err = p.c.ConfirmStacks(ctx, needed, append(reasons, losses...))
	if err != nil || stack.Policy.Protected || !asksAboutData {
		return ctx, err
	}
	return ctx, p.askAboutData(ctx, losses)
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

// describeLosses names the volumes that a removal deletes, unless another service mounts them. selection may be nil.
func (p *project) describeLosses(ctx context.Context, selection *api.VolumeSelection) (losses []string, err error) {
	if selection == nil {
		return nil, nil
	}
	hosts, err := p.hosts(ctx)
	if err != nil {
		return nil, err
	}
	found, err := p.volumes(ctx, hosts, *selection)
	for _, v := range found {
		if selection.WhyItStays(v.Volume) == "" {
			losses = append(losses, "volume "+v.Name+" on "+v.host.name+" would be deleted")
		}
	}
	return losses, err
}
