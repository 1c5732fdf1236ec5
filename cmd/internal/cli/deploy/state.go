package deploy

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/containerd/errdefs"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// stackState is what the cluster holds, as far as one stackState depends on it.
type stackState struct {
	api.Stack
	name     string
	services []swarm.Service // of all stacks, since names and ports are shared
	tasks    []swarm.Task    // of this stack
	nodes    []swarm.Node
	networks []network.Summary
	secrets  []swarm.Secret
	configs  []swarm.Config
	bindings []api.Binding
	copies   copyStatus
	images   map[string]*mobyimage.InspectResponse // of this host, as far as they have been seen since the last has arrived, by fullRef

	localNodeID string // the ID of the host that has told all this
}

// copyStatus is the daemon's answer about copies of volumes.
type copyStatus struct {
	all []api.VolumeCopyStatus
	err error
}

// VolumeCopyStatus implements xcopies.Status.
func (c copyStatus) VolumeCopyStatus(context.Context) ([]api.VolumeCopyStatus, error) {
	return c.all, c.err
}

// prefetchStack begins to read a stack and its services' tags, so that the daemon works while the files are checked.
func (d *deployer) prefetchStack(ctx context.Context, name string) {
	read := sync.OnceValues(func() (*stackState, error) {
		s, err := d.loadStack(ctx, name)
		if err != nil {
			return nil, err
		}

		var tags []string
		for _, v := range s.ownServices() {
			tags = append(tags, image.TagOf(v.Spec.TaskTemplate.ContainerSpec.Image))
		}
		d.inspectAll(ctx, tags, s.images)
		return s, nil
	})

	d.prefetched = map[string]func() (*stackState, error){name: read}
	go read() //nolint:errcheck // nextRead gets it
}

// prefetchedOrLoadStack returns a stack's state as readAhead has found it, and from then on as it is.
func (d *deployer) prefetchedOrLoadStack(ctx context.Context, name string) (*stackState, error) {
	if read := d.prefetched[name]; read != nil {
		d.prefetched = nil
		return read()
	}
	return d.loadStack(ctx, name)
}

// loadStack reads a stack's state. The releases come before the rest: if hold finds them the same, no deploy has changed that.
func (d *deployer) loadStack(ctx context.Context, name string) (*stackState, error) {
	s := &stackState{name: name, images: map[string]*mobyimage.InspectResponse{}}
	var info client.SystemInfoResult
	var g errgroup.Group

	g.Go(func() (err error) { info, err = d.client.Info(ctx, client.InfoOptions{}); return err })
	stored, err := d.cluster.Stack(ctx, name)
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if errdefs.IsNotFound(err) {
		err = fmt.Errorf("the daemon on %s is too old to keep stacks: upgrade minictl on all hosts, or use the client of its release",
			info.Info.Name)
	}
	if err != nil {
		return nil, err
	}
	s.Stack, s.localNodeID = stored, info.Info.Swarm.NodeID

	g.Go(func() error {
		r, err := d.client.NetworkList(ctx, client.NetworkListOptions{})
		s.networks = r.Items
		return err
	})
	g.Go(func() error {
		r, err := d.client.SecretList(ctx, client.SecretListOptions{})
		s.secrets = r.Items
		return err
	})
	g.Go(func() error {
		r, err := d.client.ConfigList(ctx, client.ConfigListOptions{})
		s.configs = r.Items
		return err
	})
	g.Go(func() (err error) { s.bindings, err = d.cluster.Bindings(ctx, nil); return err })
	g.Go(func() error { s.copies.all, s.copies.err = d.cluster.VolumeCopyStatus(ctx); return nil })
	g.Go(func() error { return d.refresh(ctx, s) })
	return s, g.Wait()
}

// refresh reads the hosts, services and tasks again.
func (d *deployer) refresh(ctx context.Context, s *stackState) error {
	own := client.TaskListOptions{Filters: make(client.Filters).Add("label", api.LabelStack+"="+s.name)}

	var g errgroup.Group
	g.Go(func() error {
		r, err := d.client.NodeList(ctx, client.NodeListOptions{})
		s.nodes = r.Items
		return err
	})
	g.Go(func() error {
		r, err := d.client.ServiceList(ctx, client.ServiceListOptions{})
		s.services = r.Items
		return err
	})
	g.Go(func() error { r, err := d.client.TaskList(ctx, own); s.tasks = r.Items; return err })
	return g.Wait()
}

func (s *stackState) owns(labels map[string]string) bool { return labels[api.LabelStack] == s.name }

// ownServices returns the stack's services.
func (s *stackState) ownServices() []swarm.Service {
	return slices.DeleteFunc(slices.Clone(s.services), func(v swarm.Service) bool { return !s.owns(v.Spec.Labels) })
}

func (s *stackState) service(name string) *swarm.Service {
	return find(s.services, func(v *swarm.Service) bool { return v.Spec.Name == name })
}

func (s *stackState) secret(name string) *swarm.Secret {
	return find(s.secrets, func(v *swarm.Secret) bool { return v.Spec.Name == name })
}

func (s *stackState) config(name string) *swarm.Config {
	return find(s.configs, func(v *swarm.Config) bool { return v.Spec.Name == name })
}

func (s *stackState) network(nameOrID string) *network.Summary {
	return find(s.networks, func(v *network.Summary) bool { return v.Name == nameOrID || v.ID == nameOrID })
}

// node returns a host by its name or ID, or the zero Node.
func (s *stackState) node(ref string) swarm.Node {
	if n := find(s.nodes, func(n *swarm.Node) bool { return n.ID == ref || n.Description.Hostname == ref }); n != nil {
		return *n
	}
	return swarm.Node{}
}

// tasksOf returns a service's tasks.
func (s *stackState) tasksOf(service *swarm.Service) []swarm.Task {
	return slices.DeleteFunc(slices.Clone(s.tasks), func(t swarm.Task) bool { return t.ServiceID != service.ID })
}

// withNetworkNames returns a service's spec with its networks named, as a release has them.
func (s *stackState) withNetworkNames(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec.TaskTemplate.Networks = slices.Clone(spec.TaskTemplate.Networks)
	for i, on := range spec.TaskTemplate.Networks {
		if n := s.network(on.Target); n != nil {
			spec.TaskTemplate.Networks[i].Target = n.Name
		}
	}
	return spec
}

func find[T any](all []T, is func(*T) bool) *T {
	for i := range all {
		if is(&all[i]) {
			return &all[i]
		}
	}
	return nil
}
