// Package oneoff creates the containers of `minictl compose run`: like a service's replica, but none of them.
//
// A manager makes a task that is never stored, chooses its host (place.go), and sends it there with its secrets. That host turns it
// into a container as its agent would, and applies the command line (request.go). From then on it is a plain container, which the
// client starts through that host's API.
package oneoff

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/files"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/template"
)

// Both calls give root on the host.
var (
	callCreate = rpc.Call[order, container.CreateResponse]{Name: "oneoff/create", Callers: rpc.Managers, MaxResponse: 64 << 10}
	callEnd    = rpc.Call[string, struct{}]{Name: "oneoff/end", Callers: rpc.Managers, Idempotent: true}
)

// order is all that a host needs for a one-off. A worker has none of it in its share of the store.
type order struct {
	Task  *object.Task `json:"task"` // with its templates expanded
	Files []files.File `json:"files,omitempty"`
	Auth  string       `json:"auth,omitempty"`
	Run   api.OneOff   `json:"run"`

	HasGrant bool `json:"hasGrant,omitempty"` // see object.Grant
}

// Images finds and fetches images.
type Images interface {
	agent.Images
	Holders(ctx context.Context, ref string) []string
}

// Manager is the API's back end.
type Manager struct {
	Files  files.Source
	Images Images
	Peers  rpc.Sender
	// Service returns what a one-off is modelled on, with the IDs of all that it refers to and its credentials open.
	Service func(ctx context.Context, o api.OneOff) (*object.Service, error)
	Self    func() string // this host's ID
	Nodes   func(ctx context.Context) ([]object.Node, error)

	pending sync.Map // the *object.Task of each Create under way
}

// Create creates a container on the host that suits it.
func (m *Manager) Create(ctx context.Context, o api.OneOff) (api.OneOffCreated, error) {
	if err := labelcheck.In(labelcheck.Container, o.Labels).Err(); err != nil {
		return api.OneOffCreated{}, err
	}

	s, err := m.Service(ctx, o)
	if err != nil {
		return api.OneOffCreated{}, err
	}
	view, err := object.ReadView(ctx, m.Files.Store, false)
	if err != nil {
		return api.OneOffCreated{}, err
	}
	hosts, err := m.Nodes(ctx)
	if err != nil {
		return api.OneOffCreated{}, err
	}

	t, n, err := place(s, o, view, view.Nodes(hosts), m.Self())
	if err != nil {
		return api.OneOffCreated{}, err
	}

	t.ID, t.Spec.LogDriver = object.NewID(), cmp.Or(t.Spec.LogDriver, view.Settings.Spec.TaskDefaults.LogDriver)
	source := files.Tasks{Source: m.Files, Hostname: n.Name(), Platform: template.Platform{
		Architecture: object.Machine(n.Description.Platform.Architecture), OS: n.Description.Platform.OS,
	}}
	source.Given, o.Files = given(o.Files), nil

	next := order{Auth: s.Auth, Run: o}
	if next.Task, next.Files, err = source.Expand(ctx, t); err != nil {
		return api.OneOffCreated{}, err
	}

	created, err := m.send(ctx, n, next)
	return api.OneOffCreated{Node: n.ID, Host: n.Name(), Container: created.ID, Warnings: created.Warnings}, err
}

// given returns the secrets and configs that come with a request, by name.
func given(f *api.OneOffFiles) (g files.Given) {
	if f == nil {
		return g
	}

	g = files.Given{Secrets: map[string]swarm.SecretSpec{}, Configs: map[string]swarm.ConfigSpec{}}
	for _, v := range f.Secrets {
		g.Secrets[v.Name] = v
	}
	for _, v := range f.Configs {
		g.Configs[v.Name] = v
	}
	return g
}

func (m *Manager) send(ctx context.Context, to object.Node, o order) (container.CreateResponse, error) {
	m.pending.Store(o.Task, nil)
	defer m.pending.Delete(o.Task)

	// No other host knows that the worker may have the image. If this one cannot get it, the worker may yet pull it.
	for _, ref := range api.ImagesOf(o.Task.Spec.ContainerSpec) {
		if to.Worker && !slices.Contains(m.Images.Holders(ctx, ref), to.ID) {
			_ = agent.Fetch(ctx, m.Images, ref, func() (string, error) { return o.Auth, nil })
		}
	}

	if o.HasGrant = to.Worker && len(o.Task.Spec.Networks) > 0; o.HasGrant {
		if err := m.grantNetworks(ctx, o); err != nil {
			return container.CreateResponse{}, err
		}
	}

	created, err := callCreate.Do(ctx, m.Peers, node.ID(to.ID), o)
	if err != nil {
		err = fmt.Errorf("run %s on %s: %w", o.Run.Service, to.Name(), err)
	}
	return created, err
}

// ImagesFor returns the images of the one-offs that are being created on a node. A worker may have them.
func (m *Manager) ImagesFor(node string) (refs []string) {
	for key := range m.pending.Range {
		if t := key.(*object.Task); t.Node == node {
			refs = append(refs, api.ImagesOf(t.Spec.ContainerSpec)...)
		}
	}
	return refs
}

// End stops and removes a one-off whose client is gone.
func (m *Manager) End(ctx context.Context, c api.OneOffCreated) error {
	_, err := callEnd.Do(ctx, m.Peers, node.ID(c.Node), c.Container)
	return err
}
