package deploy

import (
	"context"
	"slices"
	"sync"

	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// stackState is the client's view of one stack, and of the cluster's objects that a deploy of the stack depends on.
type stackState struct {
	api.Stack   // the stack's record, with its releases: the numbered versions of its services
	name        string
	localNodeID string // the local host: the host of the daemon that the client talks to

	services []swarm.Service // of all stacks, because names and ports are shared
	tasks    []swarm.Task    // of this stack only
	nodes    []swarm.Node
	networks []network.Summary
	secrets  []swarm.Secret
	configs  []swarm.Config
	bindings []api.Binding // each ties a replica to one host's volume
	copies   copyStatus
	stacks   []api.Stack

	// images caches inspections of the local host's images, by fullRef. Each build or pull empties the cache.
	images map[string]*mobyimage.InspectResponse
}

// copyStatus is the daemon's stored response about the volumes' snapshot schedules. xcopies.Plan decides whether an
// error matters.
type copyStatus struct {
	all []api.VolumeCopyStatus
	err error
}

// VolumeCopyStatus implements xcopies.Status.
func (c copyStatus) VolumeCopyStatus(context.Context) ([]api.VolumeCopyStatus, error) {
	return c.all, c.err
}

// prefetchStack starts loading a stack and its services' images in the background, so that the daemon works while the
// client validates the compose files.
func (d *deployer) prefetchStack(ctx context.Context, name string) {
	load := sync.OnceValues(func() (*stackState, error) {
		stack, err := d.loadStack(ctx, name)
		if err != nil {
			return nil, err
		}

		var tags []string
		for _, service := range stack.ownServices() {
			tags = append(tags, image.TagOf(imageOf(service.Spec)))
		}
		d.inspectAll(ctx, tags, stack.images)
		return stack, nil
	})

	d.prefetched = map[string]func() (*stackState, error){name: load}
	go load() //nolint:errcheck // prefetchedOrLoadStack returns the error
}

// prefetchedOrLoadStack returns the prefetched state at most once. Otherwise it loads the current state.
func (d *deployer) prefetchedOrLoadStack(ctx context.Context, name string) (*stackState, error) {
	if load := d.prefetched[name]; load != nil {
		d.prefetched = nil
		return load()
	}
	return d.loadStack(ctx, name)
}

// loadStack loads a stack's state from the daemon.
func (d *deployer) loadStack(ctx context.Context, name string) (*stackState, error) {
	// Load the releases before the other objects. If claim.hold later finds the same releases, no deploy can have
	// changed those objects in between.
	stack, err := d.loadReleases(ctx, name)
	if err != nil {
		return nil, err
	}

	var g errgroup.Group
	g.Go(func() error {
		list, err := d.client.NetworkList(ctx, client.NetworkListOptions{})
		stack.networks = list.Items
		return err
	})
	g.Go(func() error {
		list, err := d.client.SecretList(ctx, client.SecretListOptions{})
		stack.secrets = list.Items
		return err
	})
	g.Go(func() error {
		list, err := d.client.ConfigList(ctx, client.ConfigListOptions{})
		stack.configs = list.Items
		return err
	})
	g.Go(func() (err error) {
		stack.bindings, err = d.cluster.Bindings(ctx, nil)
		return err
	})
	g.Go(func() error {
		stack.stacks, _ = d.cluster.Stacks(ctx) // another stack's damaged record must not hold up this one
		return nil
	})
	g.Go(func() error {
		stack.copies.all, stack.copies.err = d.cluster.VolumeCopyStatus(ctx)
		return nil
	})
	g.Go(func() error { return d.refresh(ctx, stack) })
	return stack, g.Wait()
}

// loadReleases returns a state that has only the stack's own record, with its releases, and the local host's ID.
func (d *deployer) loadReleases(ctx context.Context, name string) (*stackState, error) {
	var info client.SystemInfoResult
	var g errgroup.Group
	g.Go(func() (err error) {
		info, err = d.client.Info(ctx, client.InfoOptions{})
		return err
	})
	record, err := d.cluster.Stack(ctx, name)
	if infoErr := g.Wait(); infoErr != nil {
		return nil, infoErr
	}
	if err != nil {
		return nil, err
	}
	return &stackState{
		Stack:       record,
		name:        name,
		localNodeID: info.Info.Swarm.NodeID,
		images:      map[string]*mobyimage.InspectResponse{},
	}, nil
}

// refresh loads the current nodes, services and tasks into stack.
func (d *deployer) refresh(ctx context.Context, stack *stackState) error {
	var g errgroup.Group
	g.Go(func() error {
		list, err := d.client.NodeList(ctx, client.NodeListOptions{})
		stack.nodes = list.Items
		return err
	})
	g.Go(func() error {
		list, err := d.client.ServiceList(ctx, client.ServiceListOptions{})
		stack.services = list.Items
		return err
	})
	g.Go(func() error {
		filters := make(client.Filters).Add("label", api.LabelStack+"="+stack.name)
		list, err := d.client.TaskList(ctx, client.TaskListOptions{Filters: filters})
		stack.tasks = list.Items
		return err
	})
	return g.Wait()
}

// ownServices returns the services that belong to this stack.
func (s *stackState) ownServices() []swarm.Service {
	return slices.DeleteFunc(slices.Clone(s.services), func(service swarm.Service) bool {
		return service.Spec.Labels[api.LabelStack] != s.name
	})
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

// node returns the node with a host name or ID, or the zero Node.
func (s *stackState) node(ref string) swarm.Node {
	if n := find(s.nodes, func(n *swarm.Node) bool { return n.ID == ref || n.Description.Hostname == ref }); n != nil {
		return *n
	}
	return swarm.Node{}
}

func (s *stackState) localHostname() string { return s.node(s.localNodeID).Description.Hostname }

func (s *stackState) tasksOf(service *swarm.Service) []swarm.Task {
	return slices.DeleteFunc(slices.Clone(s.tasks), func(t swarm.Task) bool { return t.ServiceID != service.ID })
}

// withNetworkNames returns spec with network names in place of network IDs, which is the form that a release stores.
func (s *stackState) withNetworkNames(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec.TaskTemplate.Networks = slices.Clone(spec.TaskTemplate.Networks)
	for i, attachment := range spec.TaskTemplate.Networks {
		if n := s.network(attachment.Target); n != nil {
			spec.TaskTemplate.Networks[i].Target = n.Name
		}
	}
	return spec
}

// find returns a pointer to the first element that matches, or nil.
func find[T any](all []T, is func(*T) bool) *T {
	for i := range all {
		if is(&all[i]) {
			return &all[i]
		}
	}
	return nil
}
