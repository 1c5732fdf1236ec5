package compose

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func (g *global) newScaleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "scale [OPTIONS] SERVICE=REPLICAS...",
		Short:   "Change the number of replicas, until the next deploy",
		Example: "  minictl compose scale web=4 worker=2",
		Args:    console.AtLeast(1),
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			names, directive := g.completeServices(cmd, nil, prefix)
			for i := range names {
				names[i] += "="
			}
			return names, directive | cobra.ShellCompDirectiveNoSpace
		},
	}

	g.addDryRun(cmd)
	noDeps := cmd.Flags().Bool("no-deps", false, "Don't start the stopped services that these depend on")
	return g.guardedVerb(cmd, func(ctx context.Context, p *project, args []string) error {
		const needsQuorum = true
		if err := p.awaitRollout(ctx, needsQuorum); err != nil {
			return err
		}
		order, err := p.graph(ctx)
		if err != nil {
			return err
		}

		var chosen []service
		counts := map[string]uint64{}
		for _, arg := range args {
			s, n, err := p.parseScale(arg)
			if err != nil {
				return err
			}
			counts[s.Service.Spec.Name] = n
			if !s.among(chosen) {
				chosen = append(chosen, s)
			}
		}

		all := closure(chosen, p.services, func(in, other service) bool { return !*noDeps && other.isStopped() && order.edge(in, other) != nil })
		scale := newOperation(api.VerbScale, all, order)
		scale.Named, scale.Replicas = fullNamesOf(chosen), counts
		return scale.run(ctx, p)
	})
}

// parseScale reads SERVICE=REPLICAS.
func (p *project) parseScale(arg string) (s service, n uint64, err error) {
	name, count, _ := strings.Cut(arg, "=")
	if n, err = strconv.ParseUint(count, 10, 31); err != nil {
		return s, 0, fmt.Errorf("invalid scale %q: want SERVICE=REPLICAS, such as web=3", arg)
	}
	if s, err = p.service(name); err != nil {
		return s, 0, err
	}

	spec := s.Service.Spec
	if spec.Mode.Replicated == nil {
		return s, 0, fmt.Errorf("%s is global or a job, and has no number of replicas to change: set deploy.mode in the files", s.name)
	}
	if volume := unpinnedVolume(spec); volume != "" && n > max(1, *spec.Mode.Replicated.Replicas) {
		return s, 0, fmt.Errorf("on another host, a new replica of %s would find volume %s empty: set deploy.replicas in the files, "+
			"and run minictl compose up -d, which keeps the replicas with their data", s.name, volume)
	}
	return s, n, nil
}

// unpinnedVolume returns a local volume that all of a service's replicas mount, unless they are kept on one host.
func unpinnedVolume(spec swarm.ServiceSpec) string {
	pins := func(c string) bool {
		c = strings.ReplaceAll(c, " ", "")
		return strings.HasPrefix(c, "node.hostname==") || strings.HasPrefix(c, "node.id==")
	}
	if p := spec.TaskTemplate.Placement; p != nil && slices.ContainsFunc(p.Constraints, pins) {
		return ""
	}

	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		local := m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil || len(m.VolumeOptions.DriverConfig.Options) == 0
		if m.Type == mount.TypeVolume && local && m.Source != "" && !strings.Contains(m.Source, "{{") {
			return m.Source
		}
	}
	return ""
}
