package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/route"
)

// routed is what a command knows of routes.
type routed struct {
	ofFiles  map[string][]api.Route    // of a stack, by service
	setsPace func(service string) bool // likewise; see stackfile.Stack.SetsPace
	movers   []string                  // the services of its files, if routes pass between them
	written  []swarm.ServiceSpec       // the services with routes that it has created or updated
	shown    []swarm.ServiceSpec       // the services that it has printed for people
}

// listValue is that of a flag which may be repeated.
type listValue interface {
	pflag.Value
	pflag.SliceValue
}

// addRouteFlags gives service create and update their flags, a minictl extension.
func (s *dockerCLI) addRouteFlags(cmd *cobra.Command, path string) {
	add := func(name, usage string, offer complete.Func) {
		cmd.Flags().StringArray(name, nil, usage)
		_ = cmd.RegisterFlagCompletionFunc(name, offer) // fails only for a flag that is missing
	}

	switch path {
	case "service create":
		add("route", "Serve a name over HTTPS on every host ([http://]HOST[/PATH]:PORT; see minictl route --help)", complete.None)
	case "service update":
		add("route-add", "Add or update a route ([http://]HOST[/PATH]:PORT; see minictl route --help)", complete.None)
		add("route-rm", "Remove a route by its name (HOST[/PATH])", complete.Routes(s.c))
	}
}

// routeClient adds to docker's commands what they do not know of routes.
type routeClient struct {
	client.APIClient
	s *dockerCLI
}

// ServiceCreate gives the service its routes.
func (c routeClient) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (r client.ServiceCreateResult, err error) {
	if err = c.route(ctx, &o.Spec); err == nil {
		r, err = c.APIClient.ServiceCreate(ctx, o)
	}
	if err == nil && o.Spec.Name == "" && o.Spec.Labels[api.LabelRoutes] != "" { // the daemon has chosen one
		c.s.routes.written[0].Name = r.ID
	}
	return r, err
}

// ServiceUpdate gives the service its routes.
func (c routeClient) ServiceUpdate(
	ctx context.Context, id string, o client.ServiceUpdateOptions,
) (r client.ServiceUpdateResult, err error) {
	if err = c.route(ctx, &o.Spec); err == nil {
		err = c.holdRoutes(ctx, id, &o)
	}
	if err == nil {
		r, err = c.APIClient.ServiceUpdate(console.WithHeader(ctx, api.SilenceHeader, string(api.CodeRoutesLost)), id, o)
	}

	if err == nil && o.Rollback == "previous" { // the daemon has put another spec in place
		now, _ := c.APIClient.ServiceInspect(ctx, id, client.ServiceInspectOptions{}) // it is an extra
		c.s.routes.written = []swarm.ServiceSpec{now.Service.Spec}
	}
	return r, err
}

// route sets the label from the flags or a stack's files.
func (c routeClient) route(ctx context.Context, spec *swarm.ServiceSpec) (err error) {
	known, flags := &c.s.routes, c.s.cmd.Flags()
	values := func(name string) []string {
		if v, ok := given[listValue](flags, name); ok {
			return v.GetSlice()
		}
		return nil
	}

	routes, set := known.ofFiles[spec.Name]
	if add, rm := append(values("route"), values("route-add")...), values("route-rm"); len(add)+len(rm) > 0 {
		if routes, err = edited(*spec, add, rm); err != nil {
			return err
		}
		set = true
	}
	if set || known.movers != nil {
		*spec = routing.With(*spec, routes)
	}
	if known.movers != nil {
		spec.Labels[routing.LabelFrom] = strings.Join(known.movers, " ")
	}

	if spec.Labels[api.LabelRoutes] == "" {
		return nil
	}
	c.labelPace(spec)
	if known.written == nil { // Docker's daemon would store the label, and do nothing
		if _, err = clusterapi.New(c).EdgeSettings(ctx); errdefs.IsNotFound(err) {
			return errors.New("this daemon knows no routes: name one of minictl's with --host or --context")
		}
	}
	known.written = append(known.written, *spec)
	return err
}

// labelPace tells the daemon whether the user has chosen the pace of updates. Docker's client sends a parallelism either way.
func (c routeClient) labelPace(spec *swarm.ServiceSpec) {
	flags := c.s.cmd.Flags()
	_, hasLabel := spec.Labels[api.LabelSwitchRoutes]
	setsPace := c.s.routes.setsPace

	switch {
	case flags.Changed("update-parallelism") || flags.Changed("update-delay"):
		spec.Labels[api.LabelSwitchRoutes] = "false"
	case hasLabel:
	case setsPace != nil:
		spec.Labels[api.LabelSwitchRoutes] = strconv.FormatBool(!setsPace(spec.Name))
	case c.s.cmd.Name() == "create":
		spec.Labels[api.LabelSwitchRoutes] = "true"
	}
}

// edited returns a service's routes without those of some names, and with others. A new one replaces its namesake.
func edited(spec swarm.ServiceSpec, add, rm []string) ([]api.Route, error) {
	had, err := api.Routes(spec.Labels)
	if err != nil {
		return nil, fmt.Errorf("the label %s: %w", api.LabelRoutes, err)
	}

	gone := map[string]bool{}
	for _, text := range rm {
		name, err := api.ParseRouteName(text)
		if err != nil {
			return nil, err
		}
		gone[name] = true
		if !slices.ContainsFunc(had, func(r api.Route) bool { return r.Name() == name }) {
			return nil, fmt.Errorf("service %s has no route %s: it has %s", spec.Name, name, cmp.Or(api.RoutesLabel(had), "none"))
		}
	}

	if slices.ContainsFunc(add, func(text string) bool { return strings.TrimSpace(text) == "" }) {
		return nil, errors.New("a route is empty: write it as in shop.example.com:8000")
	}
	added, err := routing.Read(strings.Join(add, " "), "")
	for _, r := range added {
		gone[r.Name()] = true
	}
	return append(slices.DeleteFunc(had, func(r api.Route) bool { return gone[r.Name()] }), added...), err
}

// ServiceList notes the services that a table is about to show.
func (c routeClient) ServiceList(ctx context.Context, o client.ServiceListOptions) (client.ServiceListResult, error) {
	r, err := c.APIClient.ServiceList(ctx, o)
	if c.s.lists("ls", "services") {
		for _, v := range r.Items {
			c.s.routes.shown = append(c.s.routes.shown, v.Spec)
		}
	}
	return r, err
}

// ServiceInspect does so for --pretty.
func (c routeClient) ServiceInspect(ctx context.Context, id string, o client.ServiceInspectOptions) (client.ServiceInspectResult, error) {
	r, err := c.APIClient.ServiceInspect(ctx, id, o)
	if c.s.cmd != nil {
		if pretty, _ := c.s.cmd.Flags().GetBool("pretty"); pretty { // the other commands lack the flag
			c.s.routes.shown = append(c.s.routes.shown, r.Service.Spec)
		}
	}
	return r, err
}

// showRoutes ends a command with the routes of the services that it has printed or written.
func (s *dockerCLI) showRoutes(ctx context.Context, path string) error {
	known := s.routes
	ordered := func(spec swarm.ServiceSpec) bool {
		return slices.ContainsFunc(routing.Of(spec), func(r api.Route) bool { return r.Issuer == api.IssuerACME })
	}

	var out io.Writer = s.c.Out
	if quiet, _ := s.cmd.Flags().GetBool("quiet"); quiet { // scripts read the ID
		out = s.c.Err
	}

	switch detached, _ := s.cmd.Flags().GetBool("detach"); {
	case ctx.Err() != nil:
	case !slices.Contains([]string{"service create", "service update", "service rollback", "stack deploy"}, path):
		return route.Show(ctx, s.c, s.Client(), known.shown)
	case !detached:
		route.Await(ctx, clusterapi.NewPoller(s.Client()), out, s.c.Err, known.written, route.DefaultTimeout)
	case slices.ContainsFunc(known.written, ordered):
		if settings, err := clusterapi.New(s.Client()).EdgeSettings(ctx); err == nil && !routing.Orders(settings) {
			s.c.Warn([]string{"a route gets no certificate yet, because " + routing.NoAccount})
		}
	}
	return nil
}
