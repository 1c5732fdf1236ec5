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
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// existingVolumes returns which of the volumes exist. It asks other hosts only for those that no replica is bound to.
func (d *deployer) existingVolumes(ctx context.Context, s *stackState, volumes []composefile.Volume) (map[string]bool, error) {
	exists := map[string]bool{}
	for _, b := range s.bindings {
		exists[b.Volume] = true
	}
	if !slices.ContainsFunc(volumes, func(v composefile.Volume) bool { return !exists[v.Name] }) {
		return exists, nil
	}

	here, err := d.client.VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return nil, err
	}
	for _, v := range here.Items {
		exists[v.Name] = true
	}

	for _, v := range volumes {
		for _, n := range s.nodes {
			host := n.Description.Hostname
			fills := v.Host == host // an interrupted deploy may have done so
			if exists[v.Name] || n.ID == s.localNodeID || !fills && (!v.External || n.Status.State != swarm.NodeStateReady) {
				continue
			}

			cl, err := d.clientOn(s, host)
			if err == nil {
				_, err = cl.VolumeInspect(ctx, v.Name, client.VolumeInspectOptions{})
			}
			if exists[v.Name] = err == nil; fills && err != nil && !errdefs.IsNotFound(err) {
				return nil, fmt.Errorf("look for volume %s on %s: %w", v.Name, host, err)
			}
		}
	}
	return exists, nil
}

func (d *deployer) clientOn(s *stackState, host string) (*client.Client, error) {
	if s.node(host).ID == s.localNodeID {
		return d.client, nil
	}
	return d.console.ClientOn(host)
}

// resource is something that a deploy creates before its services.
type resource struct {
	description string // for the plan; empty if the services' changes say it all
	create      func(context.Context) error
}

// missingResources returns what an application needs and the stack lacks. Creating a resource adds it to the stack.
func (d *deployer) missingResources(s *stackState, app *composefile.Application, volumes map[string]bool) (out []resource) {
	for _, n := range app.Networks {
		if s.network(n.Name) == nil {
			out = append(out, resource{"network " + n.Name, func(ctx context.Context) error { return d.createNetwork(ctx, s, n) }})
		}
	}

	for _, v := range app.Volumes {
		if v.Seed != nil && !volumes[v.Name] {
			out = append(out, resource{"volume " + v.Name + " from " + v.Path, func(ctx context.Context) error { return d.seedVolume(ctx, s, v) }})
		}
	}

	for _, spec := range app.Secrets {
		if s.secret(spec.Name) == nil {
			out = append(out, resource{create: func(ctx context.Context) error { return d.createSecret(ctx, s, spec) }})
		}
	}

	for _, spec := range app.Configs {
		if s.config(spec.Name) == nil {
			out = append(out, resource{create: func(ctx context.Context) error { return d.createConfig(ctx, s, spec) }})
		}
	}
	return out
}

func (d *deployer) createNetwork(ctx context.Context, s *stackState, n composefile.Network) error {
	r, err := d.client.NetworkCreate(ctx, n.Name, n.Options)
	if err != nil {
		return fmt.Errorf("create network %s: %w", n.Name, err)
	}

	d.console.Warn(r.Warning)
	s.networks = append(s.networks, network.Summary{Network: network.Network{ID: r.ID, Name: n.Name, Labels: n.Options.Labels}})
	return nil
}

// seedVolume fills a new volume. An import that fails leaves none, so the next deploy starts over.
func (d *deployer) seedVolume(ctx context.Context, s *stackState, v composefile.Volume) error {
	cl, err := d.clientOn(s, v.Host)
	if err != nil {
		return err
	}

	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(v.Seed(w)) }()

	if err := clusterapi.New(cl).VolumeImport(ctx, v.Name, v.Labels(), d.console.WithProgress(r)); err != nil {
		return fmt.Errorf("copy %s to volume %s: %w", v.Path, v.Name, err)
	}
	return nil
}

func (d *deployer) createSecret(ctx context.Context, s *stackState, spec swarm.SecretSpec) error {
	spec.Labels = withFileRole(spec.Labels)
	r, err := d.client.SecretCreate(ctx, client.SecretCreateOptions{Spec: spec})
	if err != nil {
		return fmt.Errorf("create secret %s: %w", spec.Name, err)
	}

	s.secrets = append(s.secrets, swarm.Secret{ID: r.ID, Spec: spec})
	return nil
}

func (d *deployer) createConfig(ctx context.Context, s *stackState, spec swarm.ConfigSpec) error {
	spec.Labels = withFileRole(spec.Labels)
	r, err := d.client.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: spec})
	if err != nil {
		return fmt.Errorf("create config %s: %w", spec.Name, err)
	}

	s.configs = append(s.configs, swarm.Config{ID: r.ID, Spec: spec})
	return nil
}

func withFileRole(labels map[string]string) map[string]string {
	out := map[string]string{api.LabelDeploy: api.RoleFile}
	maps.Copy(out, labels)
	return out
}
