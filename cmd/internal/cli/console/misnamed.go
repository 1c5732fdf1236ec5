package console

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

// ErrContainerRemoved is the class of the error for a replica that was named correctly, and has no container any more.
var ErrContainerRemoved = fmt.Errorf("the replica's container is %w", errdefs.ErrNotFound)

// Misnamed returns the command to type if cmd has failed on a service's name: where it takes a container's, or without the
// stack's name in front. Otherwise it returns "".
func (c *Console) Misnamed(ctx context.Context, cmd *cobra.Command, err error) string {
	operands := strings.Fields(strings.Replace(cmd.Use, " [OPTIONS]", "", 1))[1:]
	if !cmd.HasParent() || len(operands) == 0 || cmd.Flags().NArg() == 0 || c.Daemon.Node != "" {
		return ""
	}

	ofContainer := operands[0] == "CONTAINER" || operands[0] == "[CONTAINER...]"
	ofService := cmd.Parent().Name() == "service" && strings.Contains(operands[0], "SERVICE")
	ofService = ofService || cmd.Name() == "port-forward" && errdefs.IsNotFound(err)
	if ofContainer && !errdefs.IsNotFound(err) || !ofContainer && !ofService || cutOff(err) || errors.Is(err, ErrContainerRemoved) {
		return ""
	}

	typed, name := cmd.Flags().Arg(0), cmd.Flags().Arg(0)
	if end := strings.IndexAny(name, ".="); end >= 0 && ofService { // web.2, web=3
		name = name[:end]
	}

	ctx, cancel := context.WithTimeout(ctx, hintTimeout)
	defer cancel()

	var commands []string
	for _, s := range c.servicesCalled(ctx, name) {
		if ofService && s.Name == name { // the error has another cause
			return ""
		}
		commands = append(commands, "`"+shellword.Join(c.commandFor(cmd, s, s.Name+typed[len(name):]))+"`")
	}

	switch {
	case len(commands) == 0:
		return ""
	case ofService:
		return ": a service has its stack's name in front: run " + strings.Join(commands, " or ")
	case c.isContainer(ctx, name): // something else was not found
		return ""
	}
	return ": it is a service: run " + strings.Join(commands, " or ")
}

// isContainer reports whether some host may have a container of that name.
func (c *Console) isContainer(ctx context.Context, name string) bool {
	cl, err := c.Client()
	if err == nil {
		_, err = cl.ContainerInspect(ctx, name, client.ContainerInspectOptions{})
	}

	noted := c.lastRefusal.Swap(nil)
	return !errdefs.IsNotFound(err) || noted != nil && len(noted.Hosts) > 0
}

// maxAlternatives is how many commands a hint offers.
const maxAlternatives = 3

// servicesCalled returns the service of that name, or else those that a stack calls so. The stack that is named after the working
// directory excludes the others.
func (c *Console) servicesCalled(ctx context.Context, name string) (found []swarm.ServiceSpec) {
	cl, err := c.Client()
	if err != nil {
		return nil
	}

	list, _ := cl.ServiceList(ctx, client.ServiceListOptions{}) // a worker refuses, and gives no hint

	for _, s := range list.Items {
		if s.Spec.Name == name {
			return []swarm.ServiceSpec{s.Spec}
		}
		if s.Spec.Name == s.Spec.Labels[api.LabelStack]+"_"+name || isReplicaName(s.Spec, name) {
			found = append(found, s.Spec)
		}
	}

	dir, _ := os.Getwd() // "" is no stack's name
	for _, s := range found {
		if strings.EqualFold(s.Labels[api.LabelStack], filepath.Base(dir)) {
			return []swarm.ServiceSpec{s}
		}
	}

	slices.SortFunc(found, func(a, b swarm.ServiceSpec) int { return strings.Compare(a.Name, b.Name) })
	return found[:min(len(found), maxAlternatives)]
}

// isReplicaName reports whether docker compose or compose ps would give that name to a replica of a service, such as shop-db-1.
func isReplicaName(s swarm.ServiceSpec, name string) bool {
	stack := s.Labels[api.LabelStack]
	prefix := strings.TrimRight(name, "0123456789")
	prefixes := []string{stack + "-" + strings.TrimPrefix(s.Name, stack+"_") + "-", s.Name + "_", s.Name + "."}
	return stack != "" && prefix != name && slices.Contains(prefixes, prefix)
}

// commandFor returns the command line that does for a service what cmd was meant to. ref stands for its first argument.
func (c *Console) commandFor(cmd *cobra.Command, s swarm.ServiceSpec, ref string) []string {
	args := slices.Clone(c.Args)
	for i := len(args) - cmd.Flags().NArg(); i >= 0; i-- { // an option in front may have the same value
		if args[i] == cmd.Flags().Arg(0) {
			args[i] = ref
			break
		}
	}

	verb := max(0, slices.Index(args, cmd.CalledAs()))
	front := slices.Concat([]string{"minictl"}, slices.DeleteFunc(slices.Clone(args[:verb]), func(a string) bool { return a == "container" }))
	stack := s.Labels[api.LabelStack]

	switch name := cmd.Name(); {
	case cmd.Parent().Name() == "service" || name == "port-forward":
		return slices.Concat(front, args[verb:])
	case name == "logs" || name == "exec":
		return slices.Concat(front, []string{"service"}, args[verb:])
	case stack != "" && slices.Contains([]string{"restart", "start", "stop", "stats", "top"}, name):
		return append(front, "compose", "-p", stack, name, strings.TrimPrefix(s.Name, stack+"_"))
	}
	return append(front, "service", "ps", s.Name)
}
