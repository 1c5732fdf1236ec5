package deploy

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// existingVolumes returns a set of names that includes each of the volumes that exists in the cluster. It asks hosts only
// about volumes without a binding, which is the cluster's record that ties a replica to one host's volume.
func (d *deployer) existingVolumes(ctx context.Context, stack *stackState, volumes []composefile.Volume) (map[string]bool, error) {
	exists := map[string]bool{}
	for _, binding := range stack.bindings {
		exists[binding.Volume] = true
	}
	hasUnbound := slices.ContainsFunc(volumes, func(v composefile.Volume) bool { return !exists[v.Name] })
	if !hasUnbound {
		return exists, nil
	}

	local, err := d.client.VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return nil, err
	}
	hasMovedAway := map[string]bool{}
	for _, v := range local.Items {
		if isLeftover(v) {
			hasMovedAway[v.Name] = true
		} else {
			exists[v.Name] = true
		}
	}

	for _, v := range volumes {
		if exists[v.Name] {
			continue
		}
		exists[v.Name], err = d.existsOnOtherHost(ctx, stack, v, v.External || hasMovedAway[v.Name])
		if err != nil {
			return nil, err
		}
	}
	return exists, nil
}

// isLeftover reports whether a move or a restore has left a volume behind. No replica starts on it.
func isLeftover(v volume.Volume) bool { return v.Status[api.VolumeMovedTo] != nil }

// existsOnOtherHost looks for a volume on the hosts that the client is not connected to.
func (d *deployer) existsOnOtherHost(ctx context.Context, stack *stackState, v composefile.Volume, mayBeAnywhere bool) (bool, error) {
	for _, node := range stack.nodes {
		host := node.Description.Hostname
		// An interrupted deploy may have seeded the volume (filled it with the project's files) on v.Host.
		isSeedHost := v.Host == host
		mayHaveVolume := isSeedHost || (mayBeAnywhere && node.Status.State == swarm.NodeStateReady)
		if node.ID == stack.localNodeID || !mayHaveVolume {
			continue
		}

		var found client.VolumeInspectResult
		hostClient, err := d.clientOn(stack, host)
		if err == nil {
			found, err = hostClient.VolumeInspect(ctx, v.Name, client.VolumeInspectOptions{})
		}
		if err == nil && !isLeftover(found.Volume) {
			return true, nil
		}
		if err != nil && isSeedHost && !errdefs.IsNotFound(err) {
			return false, fmt.Errorf("look for volume %s on %s: %w", v.Name, host, err)
		}
	}
	return false, nil
}

// clientOn returns a client for the daemon on the named host.
func (d *deployer) clientOn(stack *stackState, host string) (*client.Client, error) {
	if stack.node(host).ID == stack.localNodeID {
		return d.client, nil
	}
	return d.console.ClientOn(host)
}

// resource is a network, volume, secret or config that a deploy must create before the services.
type resource struct {
	// description is shown in the plan. It is empty for secrets and configs, which show up as changes of services.
	description string
	// create is nil for a volume, which has seed instead.
	create func(context.Context) error
	seed   *composefile.Volume
}

// missingResources returns the resources that the application needs and the cluster lacks. Creating a network, secret
// or config also adds it to stack.
func (d *deployer) missingResources(stack *stackState, app *composefile.Application, volumeExists map[string]bool) []resource {
	var missing []resource
	add := func(description string, create func(context.Context) error) {
		missing = append(missing, resource{description: description, create: create})
	}

	for _, n := range app.Networks {
		if stack.network(n.Name) == nil {
			add("network "+n.Name, func(ctx context.Context) error { return d.createNetwork(ctx, stack, n) })
		}
	}
	for _, v := range app.Volumes {
		if v.Seed != nil && !volumeExists[v.Name] {
			description := "volume " + v.Name + " from " + v.Path
			if v.IsMissing() {
				description += " (empty: it does not exist here)"
			}
			missing = append(missing, resource{description: description, seed: &v})
		}
	}
	for _, spec := range app.Secrets {
		if stack.secret(spec.Name) == nil {
			add("", func(ctx context.Context) error { return d.createSecret(ctx, stack, spec) })
		}
	}
	for _, spec := range app.Configs {
		if stack.config(spec.Name) == nil {
			add("", func(ctx context.Context) error { return d.createConfig(ctx, stack, spec) })
		}
	}
	return missing
}

// createResources creates the records one by one, and then fills the volumes together.
func (d *deployer) createResources(ctx context.Context, stack *stackState, resources []resource) error {
	var volumes []*composefile.Volume
	clients := map[string]*client.Client{} // by host
	for _, r := range resources {
		var err error
		if r.seed == nil {
			err = r.create(ctx)
		} else {
			volumes = append(volumes, r.seed)
			clients[r.seed.Host], err = d.clientOn(stack, r.seed.Host)
		}
		if err != nil {
			return err
		}
	}

	return forEach(ctx, volumes, maxTransfers, func(ctx context.Context, v *composefile.Volume) error {
		return d.seedVolume(ctx, clients[v.Host], *v)
	})
}

func (d *deployer) createNetwork(ctx context.Context, stack *stackState, n composefile.Network) error {
	resp, err := d.client.NetworkCreate(ctx, n.Name, n.Options)
	if err != nil {
		return fmt.Errorf("create network %s: %w", n.Name, err)
	}

	d.console.Warn(resp.Warning)
	created := network.Network{ID: resp.ID, Name: n.Name, Labels: n.Options.Labels}
	stack.networks = append(stack.networks, network.Summary{Network: created})
	return nil
}

// seedVolume creates a volume with a copy of the project's files at v.Path. A failed import leaves no volume behind, so
// the next deploy starts over.
func (d *deployer) seedVolume(ctx context.Context, hostClient *client.Client, v composefile.Volume) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(v.Seed(w)) }()

	if err := clusterapi.New(hostClient).VolumeImport(ctx, v.Name, v.Labels(ctx), d.console.WithProgress(r)); err != nil {
		return fmt.Errorf("copy %s to volume %s: %w", v.Path, v.Name, err)
	}
	return nil
}

func (d *deployer) createSecret(ctx context.Context, stack *stackState, spec swarm.SecretSpec) error {
	spec.Labels = withFileRole(spec.Labels)
	resp, err := d.client.SecretCreate(ctx, client.SecretCreateOptions{Spec: spec})
	if err != nil {
		return fmt.Errorf("create secret %s: %w", spec.Name, err)
	}

	stack.secrets = append(stack.secrets, swarm.Secret{ID: resp.ID, Spec: spec})
	return nil
}

func (d *deployer) createConfig(ctx context.Context, stack *stackState, spec swarm.ConfigSpec) error {
	spec.Labels = withFileRole(spec.Labels)
	resp, err := d.client.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: spec})
	if err != nil {
		return fmt.Errorf("create config %s: %w", spec.Name, err)
	}

	stack.configs = append(stack.configs, swarm.Config{ID: resp.ID, Spec: spec})
	return nil
}

// withFileRole returns a copy of labels that marks a secret or config as created by a deploy from a project's file.
func withFileRole(labels map[string]string) map[string]string {
	out := map[string]string{api.LabelDeploy: api.RoleFile}
	maps.Copy(out, labels)
	return out
}
