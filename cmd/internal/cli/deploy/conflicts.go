package deploy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// checkConflicts fails if the client can see that the cluster is unable to run the application.
func (a *deployAttempt) checkConflicts(ctx context.Context) error {
	conflicts := findConflicts(a.stack, a.app, a.volumeExists, a.remains)
	// With IgnoreOrphans, a service that these compose files lack may be defined in other files, and not renamed.
	if !a.project.IgnoreOrphans {
		conflicts = append(conflicts, renameConflicts(a.stack, a.app, a.orphans)...)
	}
	unencrypted, err := a.encryptionConflicts(ctx, a.stack, a.app)
	if err != nil {
		return err
	}
	conflicts = append(conflicts, unencrypted...)

	if len(conflicts) == 0 {
		return nil
	}
	// Ask the daemon too, so that the user sees all problems at once.
	return a.checkDraft(ctx, a.stack.name, a.request, conflicts)
}

// checkDraft asks the daemon whether it would refuse a request whose images are not pinned yet. The error lists the
// conflicts that the client has found, followed by the daemon's refusals.
func (d *deployer) checkDraft(ctx context.Context, stackName string, draft api.StackDeploy, conflicts []string) error {
	draft.DryRun = true
	plan, err := d.cluster.StackDeploy(ctx, stackName, draft)
	if err != nil {
		return err
	}
	if all := slices.Concat(conflicts, plan.Refusals); len(all) > 0 {
		return errors.New(api.Refused(stackName, all))
	}
	if len(plan.Unconfirmed) > 0 && !d.dryRun && !d.console.CanAsk() { // a person is asked later, below the plan
		return errors.New(api.Unconfirmed(plan.Unconfirmed, slices.Concat(draft.Hazards, plan.Hazards)))
	}
	return nil
}

// findConflicts returns a message for each incompatible network, and for each external network, volume, secret or
// config that is missing. The daemon checks services and data. remains holds the leftovers of docker compose, by host.
func findConflicts(
	stack *stackState, app *composefile.Application, volumeExists map[string]bool, remains map[string]api.Remains,
) (conflicts []string) {
	leftovers := slices.Collect(maps.Values(remains))
	hasComposeContainers := slices.ContainsFunc(leftovers, func(r api.Remains) bool { return len(r.Containers) > 0 })
	isInDocker := slices.ContainsFunc(leftovers, func(r api.Remains) bool {
		return slices.ContainsFunc(r.Containers, func(c api.ComposeContainer) bool { return c.Docker })
	})
	for _, n := range app.Networks {
		if isInDocker || (hasComposeContainers && !n.External) {
			// Leave the advice to the daemon, which says how to keep the data. A new network would not be connected to Docker's.
			continue
		}
		if reason := networkConflict(stack, n); reason != "" {
			conflicts = append(conflicts, "network "+n.Name+" "+reason)
		}
	}

	for _, v := range app.Volumes {
		if !v.External || volumeExists[v.Name] {
			continue
		}
		if slices.ContainsFunc(leftovers, func(r api.Remains) bool { return r.Volumes[v.Name] != "" }) {
			conflicts = append(conflicts, "volume "+v.Name+" is external, and only Docker has it: minictl adopt copies it, while the project runs there")
		} else {
			conflicts = append(conflicts, fmt.Sprintf("volume %s is external, and on no host: minictl volume create %[1]s", v.Name))
		}
	}

	for _, service := range app.Services {
		conflicts = append(conflicts, missingSecretsAndConfigs(stack, app, service)...)
	}

	slices.Sort(conflicts)
	return slices.Compact(conflicts)
}

// networkConflict returns why the cluster cannot provide a network, as the rest of the sentence "network NAME ...", or "".
func networkConflict(stack *stackState, n composefile.Network) string {
	existing := stack.network(n.Name)
	switch {
	case existing == nil && n.External:
		return "is external, and does not exist: minictl network create -d overlay " + n.Name
	case existing == nil:
		return ""
	case existing.Scope == "local":
		return "exists only on this host. If docker compose has made it, run docker compose down; otherwise create it again with -d overlay"
	case n.External:
		return ""
	}

	advice := ", which cannot change: give it another name, or first run minictl stack rm " + stack.name
	if owner := existing.Labels[api.LabelStack]; owner != "" && owner != stack.name {
		advice = ", and belongs to stack " + owner + ": give it another name, or declare it external"
	}
	switch wanted := n.Options; {
	case wanted.Driver != "" && wanted.Driver != existing.Driver:
		return "has the driver " + existing.Driver + advice
	case wanted.Internal != existing.Internal:
		return fmt.Sprintf("has internal: %t%s", existing.Internal, advice)
	case wanted.EnableIPv6 != nil && *wanted.EnableIPv6 != existing.EnableIPv6:
		return fmt.Sprintf("has enable_ipv6: %t%s", existing.EnableIPv6, advice)
	case wanted.IPAM != nil && !hasSubnets(existing.IPAM, wanted.IPAM.Config):
		return "has other subnets" + advice
	}

	for _, key := range slices.Sorted(maps.Keys(n.Options.Options)) {
		if existing.Options[key] != n.Options.Options[key] {
			return "has another " + key + advice
		}
	}
	return ""
}

// hasSubnets reports whether a network has all the wanted subnets.
func hasSubnets(existing network.IPAM, wanted []network.IPAMConfig) bool {
	for _, want := range wanted {
		found := slices.ContainsFunc(existing.Config, func(c network.IPAMConfig) bool { return c.Subnet == want.Subnet.Masked() })
		if want.Subnet.IsValid() && !found {
			return false
		}
	}
	return true
}

// encryptionConflicts returns a message if new networks ask for encryption and the cluster is not encrypted.
func (d *deployer) encryptionConflicts(ctx context.Context, stack *stackState, app *composefile.Application) ([]string, error) {
	names := encryptedNetworks(stack, app)
	if len(names) == 0 {
		return nil, nil
	}

	status, err := d.cluster.Status(ctx)
	if err != nil || status.Encryption == "on" {
		return nil, err
	}
	return []string{"the cluster is not encrypted, as " + strings.Join(names, ", ") + " must be: minictl cluster update --encrypt"}, nil
}

// encryptedNetworks returns "network NAME" for each new network that asks for encryption.
func encryptedNetworks(stack *stackState, app *composefile.Application) (names []string) {
	for _, n := range app.Networks {
		value, hasOption := n.Options.Options["encrypted"]
		if !hasOption || stack.network(n.Name) != nil {
			continue
		}
		// As in Docker, the option needs no value. Only an explicit false turns it off.
		if enabled, err := strconv.ParseBool(value); enabled || err != nil {
			names = append(names, "network "+n.Name)
		}
	}
	return names
}

// missingSecretsAndConfigs returns a message for each secret or config that a service uses, but that neither exists nor
// will be created by the deploy.
func missingSecretsAndConfigs(stack *stackState, app *composefile.Application, service composefile.Service) (conflicts []string) {
	willCreate := map[string]bool{}
	for _, spec := range app.Secrets {
		willCreate["secret "+spec.Name] = true
	}
	for _, spec := range app.Configs {
		willCreate["config "+spec.Name] = true
	}

	check := func(kind, name string, exists bool) {
		if !exists && !willCreate[kind+" "+name] {
			conflicts = append(conflicts, fmt.Sprintf("%s %s is external, and does not exist: minictl %[1]s create %[2]s FILE", kind, name))
		}
	}
	for _, ref := range service.Spec.TaskTemplate.ContainerSpec.Secrets {
		check("secret", ref.SecretName, stack.secret(ref.SecretName) != nil)
	}
	for _, name := range routing.Secrets(service.Spec) {
		check("secret", name, stack.secret(name) != nil)
	}
	for _, name := range routing.Configs(service.Spec) {
		check("config", name, stack.config(name) != nil)
	}
	for _, ref := range service.Spec.TaskTemplate.ContainerSpec.Configs {
		check("config", ref.ConfigName, stack.config(ref.ConfigName) != nil)
	}
	return conflicts
}
