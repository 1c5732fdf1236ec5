package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/stackfile"
)

// Docker's stack deploy writes the services one by one, in no order. So what the daemon would refuse halfway is refused here first,
// and a route that moves stays with its service until the other takes it.

// planRoutes reads a stack's routes, and refuses those that cannot be.
func (s *dockerCLI) planRoutes(cmd *cobra.Command, stack string, files *stackfile.Stack) (err error) {
	if s.routes.ofFiles, err = files.Routes(stack); err != nil {
		return err
	}

	s.routes.setsPace = func(service string) bool { return files.SetsPace(stack, service) }

	wanted := files.Edges(stack)
	for name, spec := range wanted {
		wanted[name] = routing.With(spec, s.routes.ofFiles[name])
		if s.schedules[name] != "" {
			wanted[name].Labels[api.LabelSchedule] = s.schedules[name]
		}
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(wanted)), usesEdge) {
		return nil
	}

	all, err := s.Client().ServiceList(cmd.Context(), client.ServiceListOptions{})
	if err != nil {
		return err
	}

	prune, _ := cmd.Flags().GetBool("prune")
	var own, others []swarm.ServiceSpec
	for _, v := range all.Items {
		if _, stays := wanted[v.Spec.Name]; stays {
			own = append(own, v.Spec)
		} else if !prune || v.Spec.Labels[api.LabelStack] != stack {
			others = append(others, v.Spec)
		}
	}

	names := slices.Sorted(maps.Keys(wanted))
	var checked []swarm.ServiceSpec
	for _, name := range names {
		spec := wanted[name]
		beside := slices.DeleteFunc(slices.Clone(own), func(o swarm.ServiceSpec) bool { return o.Name == name })
		if why := obstacle(spec, checked, beside, others); why != "" {
			return errors.New(api.Refused(stack, []string{why}))
		}

		checked = append(checked, spec)
		if len(routing.Conflicts(spec, beside)) > 0 {
			s.routes.movers = names
		}
	}
	return nil
}

func usesEdge(spec swarm.ServiceSpec) bool {
	return len(routing.Of(spec)) > 0 || routing.EdgePort(spec, swarm.PortConfigPublishModeIngress) != 0
}

// obstacle says why a service of the files cannot be. wanted are others of them as they will be, own as they are, and others the rest.
func obstacle(spec swarm.ServiceSpec, wanted, own, others []swarm.ServiceSpec) string {
	if err := routing.Check(spec); err != nil {
		return fmt.Sprintf("service %s: %v", spec.Name, err)
	}
	if c := routing.Conflicts(spec, wanted); len(c) > 0 {
		return c[0].InOneFile(spec.Name)
	}
	if c := routing.Conflicts(spec, others); len(c) > 0 {
		return c[0].Text
	}

	for _, o := range own {
		if port := routing.EdgePort(o, swarm.PortConfigPublishModeIngress); port != 0 && len(routing.Of(spec)) > 0 {
			return fmt.Sprintf("service %s still publishes port %d, which the routes of %s need: deploy the stack without that port first, "+
				"or run \"minictl service rm %[1]s\"", o.Name, port, spec.Name)
		}
	}
	return ""
}

// holdRoutes leaves a service those of its routes that another has yet to take. One that has taken some has changed its version.
func (c routeClient) holdRoutes(ctx context.Context, id string, o *client.ServiceUpdateOptions) error {
	known := c.s.routes
	if known.movers == nil {
		return nil
	}
	now, err := c.APIClient.ServiceInspect(ctx, id, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}

	routes := routing.Of(o.Spec)
	for _, r := range routing.Of(now.Service.Spec) {
		for name, theirs := range known.ofFiles {
			if name != o.Spec.Name && slices.ContainsFunc(theirs, func(t api.Route) bool { return t.Name() == r.Name() }) {
				routes = append(routes, r)
			}
		}
	}

	if held := routing.With(o.Spec, routes); routing.Check(held) == nil && len(routing.Conflicts(held, nil)) == 0 {
		o.Spec = held
	}
	o.Version = now.Service.Version
	return nil
}
