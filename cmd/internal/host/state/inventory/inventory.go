// Package inventory holds the containers of this host: their names, specs and statuses, in memory and in state.db, and the
// clients that wait for them. It starts and stops nothing; that is package engine.
//
// Locks are taken in this order: [Container.Op], the inventory's mutex, a container's mutex.
package inventory

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/image"
)

// Config is what an [Inventory] is built from.
type Config struct {
	Log   *slog.Logger
	State *state.DB
	Root  string // the daemon's data directory

	Replicas Replicas // nil: compose's names do not resolve
}

// Inventory finds containers by ID and by name.
type Inventory struct {
	cfg Config

	mu    sync.RWMutex // guards the maps
	byID  map[string]*Container
	names map[string]string // name -> ID
}

// New returns an empty inventory. Load fills it.
func New(cfg Config) *Inventory {
	return &Inventory{cfg: cfg, byID: map[string]*Container{}, names: map[string]string{}}
}

// Load reads the stored containers.
func (inv *Inventory) Load() error {
	inv.mu.Lock()
	defer inv.mu.Unlock()

	return state.Each(inv.cfg.State, state.Containers, func(r state.Container) { inv.insert(r) })
}

// insert adds a container to the maps. inv.mu must be held.
func (inv *Inventory) insert(r state.Container) *Container {
	c := &Container{ID: r.Spec.ID, inv: inv, spec: r.Spec, status: r.Status}
	inv.byID[c.ID], inv.names[r.Spec.Name] = c, c.ID
	return c
}

// Add claims a new container's name, and chooses one if the spec has none. Nothing is stored yet.
// The container is returned with Op locked, so that clients that find it by name wait until it is complete.
func (inv *Inventory) Add(spec *container.Spec) (*Container, error) {
	inv.mu.Lock()
	defer inv.mu.Unlock()

	if spec.Name == "" {
		spec.Name = inv.freeName()
	}
	if err := CheckName(spec.Name); err != nil {
		return nil, err
	}
	if id, ok := inv.names[spec.Name]; ok {
		return nil, apierror.Conflict(nameInUse, spec.Name, id)
	}

	created := state.Status{Status: container.Status{State: mobycontainer.StateCreated}}
	c := inv.insert(state.Container{Spec: *spec, Status: created})
	c.Op.Lock() // cannot block: no other goroutine has seen c
	return c, nil
}

// Rename changes a container's name in memory. c.Op must be held.
func (inv *Inventory) Rename(c *Container, name string) error {
	inv.mu.Lock()
	defer inv.mu.Unlock()

	if id, ok := inv.names[name]; ok {
		return apierror.Conflict("Error when allocating new name: "+nameInUse, name, id)
	}

	delete(inv.names, c.Spec().Name)
	inv.names[name] = c.ID
	c.EditSpec(func(s *container.Spec) { s.Name = name })
	return nil
}

// Remove frees a container's name and ID. The caller follows it with [Container.MarkRemoved].
func (inv *Inventory) Remove(c *Container) {
	inv.mu.Lock()
	defer inv.mu.Unlock()

	if name := c.Spec().Name; inv.names[name] == c.ID {
		delete(inv.names, name)
	}
	delete(inv.byID, c.ID)
}

// Find resolves a reference to a container: its full ID, its name, a link's name, a unique prefix of its ID, or compose's name for
// a replica.
func (inv *Inventory) Find(ref string) (*Container, error) {
	c, err := inv.findAsDocker(ref)
	if c != nil || err != nil {
		return c, err
	}
	return inv.findReplica(ref)
}

// findAsDocker is Find without compose's names. It returns nil and no error if no container matches.
func (inv *Inventory) findAsDocker(ref string) (*Container, error) {
	name := strings.TrimPrefix(ref, "/")
	inv.mu.RLock()
	defer inv.mu.RUnlock()

	if c, ok := inv.byID[name]; ok {
		return c, nil
	}
	if id, ok := inv.names[name]; ok {
		return inv.byID[id], nil
	}
	if owner, alias, ok := strings.Cut(name, "/"); ok {
		return inv.findLinked(owner, alias)
	}

	var found *Container
	if name != "" {
		for id, c := range inv.byID {
			if strings.HasPrefix(id, name) {
				if found != nil {
					return nil, fmt.Errorf("multiple IDs found with provided prefix: %s: %w", name, errdefs.ErrInvalidArgument)
				}
				found = c
			}
		}
	}
	return found, nil
}

// Exists reports whether there is a container with that ID.
func (inv *Inventory) Exists(id string) bool {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	return inv.byID[id] != nil
}

// All returns the containers, newest first, as docker lists them.
func (inv *Inventory) All() []*Container {
	inv.mu.RLock()
	out := make([]*Container, 0, len(inv.byID))
	for _, c := range inv.byID {
		out = append(out, c)
	}
	inv.mu.RUnlock()
	created := make(map[*Container]time.Time, len(out))
	for _, c := range out {
		created[c] = c.Spec().Created
	}
	slices.SortFunc(out, func(x, y *Container) int { return created[y].Compare(created[x]) })
	return out
}

// Dir returns a container's directory, which holds its logs and the files bound into it.
func (inv *Inventory) Dir(id string) string { return filepath.Join(inv.cfg.Root, "containers", id) }

// NetworkOwner returns the container whose network namespace s uses, which is usually s itself.
func (inv *Inventory) NetworkOwner(s *container.Spec) (*container.Spec, error) {
	for seen := map[string]bool{}; s.HostConfig.NetworkMode.IsContainer(); {
		if seen[s.ID] {
			return nil, apierror.Invalid("container %s is on its own network by way of others", s.ID)
		}
		seen[s.ID] = true
		other, err := inv.Find(s.HostConfig.NetworkMode.ConnectedContainer())
		if err != nil {
			return nil, err
		}
		spec := other.Spec()
		s = &spec
	}
	return s, nil
}

// ImageUsers returns the containers, running or not, made from an image.
func (inv *Inventory) ImageUsers(id string) []image.User {
	var out []image.User
	for _, c := range inv.All() {
		if spec := c.Spec(); spec.ImageID == id {
			isReplica := object.IsTaskContainer(spec.Name, spec.Config.Labels)
			out = append(out, image.User{ID: c.ID, Ref: spec.Image, Running: c.Status().Active(), Replica: isReplica})
		}
	}
	return out
}

// Records returns the spec and status of every container.
func (inv *Inventory) Records() []state.Container {
	var out []state.Container
	for _, c := range inv.All() {
		out = append(out, c.Record())
	}
	return out
}
