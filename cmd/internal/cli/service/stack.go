package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/docker/cli/cli/compose/loader"
	"github.com/docker/cli/cli/streams"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/stackfile"
	"github.com/minictl/minictl/cmd/internal/pkg/mounts"
	"github.com/minictl/minictl/runtime/image"
)

// checkManager returns a worker's refusal of stack deploy. Docker's command would ask for nothing, and advise swarm init.
func (s *dockerCLI) checkManager(ctx context.Context, command string) error {
	if command != "stack deploy" {
		return nil
	}

	ping, err := s.Client().Ping(ctx, client.PingOptions{})
	if st := ping.SwarmStatus; err == nil && st != nil && st.NodeState == swarm.LocalNodeStateActive && !st.ControlAvailable {
		_, err = s.Client().SwarmInspect(ctx, client.SwarmInspectOptions{})
		return err
	}
	return nil // the command reports a daemon that does not answer
}

// checkStack warns of what stack deploy or stack config is about to drop from its files, and plans a deploy's copies.
func (s *dockerCLI) checkStack(cmd *cobra.Command, args []string) error {
	names, _ := cmd.Flags().GetStringSlice("compose-file")
	if raw, _ := cmd.Flags().GetBool("skip-interpolation"); raw || len(names) == 0 {
		return nil
	}

	stack, err := s.readStack(cmd.Flags(), names)
	if err != nil {
		return err
	}

	stackName := ""
	if cmd.Name() == "deploy" {
		stackName = args[0]
	}
	addresses, err := stack.PortAddresses(stackName)
	if err != nil {
		return err
	}
	s.portAddresses = func(service string) stackfile.PortAddresses { return addresses[service] }

	s.c.Warn(stack.Warnings())
	if cmd.Name() != "deploy" {
		s.c.Warn(stack.Refusals())
	} else if err := s.refuseUnapplied(cmd, args[0], stack); err != nil {
		return err
	}

	if cmd.Name() == "deploy" {
		if s.schedules, err = stack.Schedules(args[0]); err != nil {
			return err
		}
		if s.timeouts, err = stack.Timeouts(args[0]); err != nil {
			return err
		}
		if err := s.planRoutes(cmd, args[0], stack); err != nil {
			return err
		}
		if s.confinements, err = stack.Confinements(args[0]); err != nil {
			return err
		}
		s.excluded = stack.Exclusions(args[0])
		if s.copies, err = s.planCopies(cmd.Context(), args[0], stack); err != nil {
			return err
		}
		return s.checkServices(cmd, args[0], stack)
	}

	if schedules, _ := stack.Schedules(""); len(schedules) > 0 {
		s.c.Warn([]string{"the output may lack x-schedule: deploy the files themselves"})
	}
	if stack.HasPortAddresses() {
		s.c.Warn([]string{"the output lacks the addresses in ports: deploy the files themselves"})
	}
	if stack.UsesRoutesKey() {
		s.c.Warn([]string{"the output may lack x-routes: deploy the files themselves"})
	}

	wishes, err := stack.Copies("")
	if len(wishes)+len(stack.Exclusions("")) > 0 {
		s.c.Warn([]string{"the output may lack x-copies: deploy the files themselves"})
	}
	return err
}

// refuseUnapplied refuses a deploy that would not do what its files say. Docker's command changes one object after another.
func (s *dockerCLI) refuseUnapplied(cmd *cobra.Command, name string, files *stackfile.Stack) error {
	existing, _ := s.Client().NetworkList(cmd.Context(), client.NetworkListOptions{}) // else the deploy says why
	warnings, refusals := files.ChangedNetworks(name, existing.Items)
	s.c.Warn(warnings)
	if refusals = append(refusals, files.Refusals()...); len(refusals) > 0 {
		return errors.New(api.Refused(name, refusals))
	}
	if err := s.checkContents(cmd.Context(), name, files); err != nil {
		return err
	}

	if prune, _ := cmd.Flags().GetBool("prune"); prune {
		return s.checkNeeds(cmd.Context(), name, files)
	}
	return s.checkRenames(cmd.Context(), name, files)
}

// checkContents anticipates the daemon's refusal of a secret or config, which would come after services are pruned and networks created.
func (s *dockerCLI) checkContents(ctx context.Context, name string, files *stackfile.Stack) error {
	secrets, configs, err := files.Contents(name, os.Environ())
	if err != nil {
		return errors.New(api.Refused(name, []string{err.Error()}))
	}

	var checks []api.StackCheck
	for _, secret := range secrets {
		checks = append(checks, api.StackCheck{Secret: &secret})
	}
	for _, config := range configs {
		checks = append(checks, api.StackCheck{Config: &config})
	}
	for _, check := range checks {
		if err := s.askDaemon(ctx, name, check); err != nil {
			return err
		}
	}
	return nil
}

// checkNeeds refuses files that refer to something that is missing. Docker's command notices that before it writes a service, but only
// after it has pruned the others.
func (s *dockerCLI) checkNeeds(ctx context.Context, name string, files *stackfile.Stack) error {
	needs := files.Needs(os.Environ())
	var refusals []string
	note := func(kind, name string, err error) {
		if errdefs.IsNotFound(err) { // the deploy reports any other error
			refusals = append(refusals, fmt.Sprintf("the external %s %s does not exist: create it with minictl %[1]s create", kind, name))
		}
	}
	for _, network := range needs.Networks {
		_, err := s.Client().NetworkInspect(ctx, network, client.NetworkInspectOptions{})
		note("network", network, err)
	}
	for _, secret := range needs.Secrets {
		_, err := s.Client().SecretInspect(ctx, secret, client.SecretInspectOptions{})
		note("secret", secret, err)
	}
	for _, config := range needs.Configs {
		_, err := s.Client().ConfigInspect(ctx, config, client.ConfigInspectOptions{})
		note("config", config, err)
	}
	if len(refusals) > 0 {
		return errors.New(api.Refused(name, refusals))
	}
	return nil
}

// checkServices anticipates the daemon's refusal of one of a stack's services, which would come after others have changed.
func (s *dockerCLI) checkServices(cmd *cobra.Command, name string, files *stackfile.Stack) error {
	ctx := cmd.Context()
	sendsAuth, _ := cmd.Flags().GetBool("with-registry-auth")
	maySwitch, _ := cmd.Flags().GetBool("switch-storage")
	var keepImages client.ServiceListResult // the services that keep their digest while the files name the same image
	if resolve, _ := cmd.Flags().GetString("resolve-image"); resolve != "always" {
		keepImages, _ = s.Client().ServiceList(ctx, client.ServiceListOptions{}) // else the deploy says why
	}

	prunes, _ := cmd.Flags().GetBool("prune")
	check := api.StackCheck{SwitchStorage: maySwitch, Prune: prunes, Auth: map[string]string{}}
	for _, spec := range files.Outlines(name, os.Environ()) {
		container := spec.TaskTemplate.ContainerSpec
		if sendsAuth {
			check.Auth[spec.Name], _ = command.RetrieveAuthTokenFromImage(s.ConfigFile(), container.Image) // else the deploy says why
		}
		for _, running := range keepImages.Items {
			if running.Spec.Name == spec.Name && running.Spec.Labels[convert.LabelImage] == container.Image {
				container.Image = running.Spec.TaskTemplate.ContainerSpec.Image
			}
		}
		check.Services = append(check.Services, s.withExtensions(spec))
	}
	check.DeclaredNetworks = declaredNetworks(check.Services, files.Needs(os.Environ()).Networks)
	if len(check.Services) == 0 { // docker's command says what is wrong with the files
		return nil
	}
	for _, change := range s.copies {
		check.Schedules = append(check.Schedules, api.ScheduleChange(change))
	}
	return s.askDaemon(ctx, name, check)
}

// declaredNetworks returns the networks of some services, except for the external ones.
func declaredNetworks(services []swarm.ServiceSpec, external []string) (names []string) {
	for _, spec := range services {
		for _, attachment := range spec.TaskTemplate.Networks {
			if !slices.Contains(external, attachment.Target) && !slices.Contains(names, attachment.Target) {
				names = append(names, attachment.Target)
			}
		}
	}
	return names
}

// askDaemon returns the daemon's refusal of a part of a stack.
func (s *dockerCLI) askDaemon(ctx context.Context, name string, check api.StackCheck) error {
	if err := clusterapi.New(s.Client()).StackCheck(ctx, name, check); errdefs.IsConflict(err) {
		return err
	}
	return nil // Docker's daemon has no such check, and the deploy reports any other error
}

// withExtensions adds to a spec of a stack's files what docker's command drops, as the clients in dockerCLI.Client do for each write.
func (s *dockerCLI) withExtensions(spec swarm.ServiceSpec) swarm.ServiceSpec {
	if routes, isInFiles := s.routes.ofFiles[spec.Name]; isInFiles {
		spec = routing.With(spec, routes)
	}
	if schedule := s.schedules[spec.Name]; schedule != "" {
		spec.Labels[api.LabelSchedule] = schedule
	}
	s.setExclusions(&spec)
	s.portAddresses(spec.Name).Apply(&spec)
	s.confinements[spec.Name].Apply(&spec)
	return spec
}

// checkNoRouteOpens anticipates the daemon's refusal to remove one of the stacks' services, which would come after others are gone.
func (s *dockerCLI) checkNoRouteOpens(ctx context.Context, stacks []string) error {
	all, _ := s.Client().ServiceList(ctx, client.ServiceListOptions{}) // else the removal says why

	// Docker's command removes the stacks in this order.
	for i, stack := range stacks {
		isOfStack := func(service swarm.Service) bool { return service.Spec.Labels[api.LabelStack] == stack }
		isGone := func(service swarm.Service) bool {
			return slices.Contains(stacks[:i], service.Spec.Labels[api.LabelStack])
		}
		if err := routing.CheckRemoval(slices.DeleteFunc(slices.Clone(all.Items), isGone), isOfStack); err != nil {
			return err
		}
	}
	return nil
}

// checkRenames refuses a deploy that would run a service beside its former self.
func (s *dockerCLI) checkRenames(ctx context.Context, name string, files *stackfile.Stack) (err error) {
	var have []swarm.ServiceSpec
	all, _ := s.Client().ServiceList(ctx, client.ServiceListOptions{}) // else the deploy says why
	for _, v := range all.Items {
		if v.Spec.Labels[api.LabelStack] == name {
			have = append(have, v.Spec)
		}
	}
	if len(have) == 0 {
		return nil
	}

	want := files.Outlines(name, os.Environ())
	for _, created := range without(want, have) {
		for _, orphan := range without(have, want) {
			if sameImage(orphan, created) { // a stack may be deployed file by file, so it takes more than shared data
				err = errors.Join(err, mounts.CheckRename(orphan, created))
			}
		}
	}
	return err
}

func sameImage(a, b swarm.ServiceSpec) bool {
	x, y := a.TaskTemplate.ContainerSpec, b.TaskTemplate.ContainerSpec
	return x != nil && y != nil && image.Repository(x.Image) == image.Repository(y.Image)
}

// without returns the services that have no namesake among others.
func without(all, others []swarm.ServiceSpec) []swarm.ServiceSpec {
	return slices.DeleteFunc(slices.Clone(all), func(s swarm.ServiceSpec) bool {
		return slices.ContainsFunc(others, func(o swarm.ServiceSpec) bool { return o.Name == s.Name })
	})
}

// readStack reads the files of a stack, and leaves their content for docker's command to read again.
func (s *dockerCLI) readStack(flags *pflag.FlagSet, names []string) (*stackfile.Stack, error) {
	dir, err := filepath.Abs(filepath.Dir(names[0]))
	if err != nil {
		return nil, err
	}

	stack := &stackfile.Stack{Dir: dir, LookupEnv: os.LookupEnv}
	usesInput := false
	for i, name := range names {
		info, err := os.Stat(name)
		isPipe := err == nil && !info.Mode().IsRegular() && !info.IsDir()
		switch {
		case name != "-" && !isPipe:
			err = stack.AddFile(name)
		case usesInput:
			err = fmt.Errorf("%s: only one of the files can be a pipe or standard input: save the others to files", name)
		default:
			err = s.addPipe(stack, name)
			names[i], usesInput = "-", true
		}
		if err != nil {
			return nil, err
		}
	}

	files, _ := given[listValue](flags, "compose-file")
	return stack, files.Replace(names)
}

// addPipe adds a file that can be read only once, or standard input for "-". Docker's command then finds it on standard input.
func (s *dockerCLI) addPipe(stack *stackfile.Stack, name string) (err error) {
	var text []byte
	if name == "-" {
		name = "standard input"
		text, err = io.ReadAll(s.c.In)
	} else {
		text, err = os.ReadFile(name)
	}
	if err != nil {
		return fmt.Errorf("read the stack file: %w", err)
	}
	s.c.In = streams.NewIn(io.NopCloser(bytes.NewReader(text)))
	return stack.Add(name, text)
}

// nameForbidden adds the keys to the error of stack config, which only says that some are forbidden.
func nameForbidden(err error) error {
	forbidden, ok := errors.AsType[*loader.ForbiddenPropertiesError](err)
	if !ok {
		return err
	}

	var lines []string
	for _, key := range slices.Sorted(maps.Keys(forbidden.Properties)) {
		lines = append(lines, key+": "+forbidden.Properties[key])
	}
	return fmt.Errorf("%w:\n%s", err, strings.Join(lines, "\n"))
}
