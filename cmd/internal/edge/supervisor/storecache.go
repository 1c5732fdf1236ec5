package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// clusterState holds everything that the supervisor needs from the cluster's store, as of one moment. It is not
// modified once the supervisor's loops share it.
type clusterState struct {
	proxyWanted bool           // some service has a route, and this host should run a proxy
	networkID   string         // of the overlay that connects proxies and replicas; empty until that network exists
	rev         store.Revision // of the last change, not counting changes of tasks

	services     []*object.Service
	routes       []table.Route
	tasks        []*object.Task
	settings     object.Edge
	certificates map[string]wire.Certificate // by domain name
	serials      map[string]string           // the certificates' serial numbers, by domain name
	files        routeFiles
}

// storeCache holds the decoded values of the watched part of the store. Its maps are indexed by store key.
type storeCache struct {
	view         *object.View  // services and tasks
	routes       []table.Route // of the services, so that they are not parsed again for each task and certificate
	settings     map[string]*object.Edge
	certificates map[string]*object.Certificate
	nodes        map[string]*cluster.NodeSpec
	networks     map[string]*network
	secrets      map[string]*version
	configs      map[string]*version
	contents     map[string][]byte // secrets and the data of configs, undecoded, and sharing the store's memory
	replacements map[string]*object.Replacement
	rev          store.Revision // of the last change, not counting changes of tasks
}

// network holds the fields of a stored network that the supervisor reads.
type network struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

// version holds the fields that identify a stored secret or config.
type version struct {
	ID   string                `json:"id"`
	Spec struct{ Name string } `json:"spec"`
}

func newStoreCache() *storeCache {
	return &storeCache{
		view:         object.NewView(),
		settings:     map[string]*object.Edge{},
		certificates: map[string]*object.Certificate{},
		nodes:        map[string]*cluster.NodeSpec{},
		networks:     map[string]*network{},
		secrets:      map[string]*version{},
		configs:      map[string]*version{},
		contents:     map[string][]byte{},
		replacements: map[string]*object.Replacement{},
	}
}

// apply updates the cache with a batch of watch events. It returns the errors of the values that it cannot decode.
func (c *storeCache) apply(batch []store.Event) error {
	var errs []error
	for _, event := range batch {
		key := event.Pair.Key

		var err error
		switch keyspace.Kind(key) {
		case object.KeyEdgePrefix:
			err = applyEvent(c.settings, event)
		case object.KeyCertificate:
			err = applyEvent(c.certificates, event)
		case keyspace.SpecPrefix:
			err = applyEvent(c.nodes, event)
		case keyspace.NetworkPrefix:
			err = applyEvent(c.networks, event)
		case object.KeySecret:
			err = applyEvent(c.secrets, event)
			c.keepContent(event)
		case object.KeyConfig:
			err = applyEvent(c.configs, event)
		case object.KeyReplacement:
			err = applyEvent(c.replacements, event)
		case object.KeyConfigData:
			c.keepContent(event)
		default:
			_, err = c.view.Apply([]store.Event{event})
		}
		if err != nil {
			// Carry on, so that one damaged value does not take the other sites down.
			errs = append(errs, err)
		}

		isTaskEvent := strings.HasPrefix(key, object.KeyTask) || strings.HasPrefix(key, object.KeyStatus)
		if !isTaskEvent {
			c.rev = event.Rev
		}
	}

	isServiceEvent := func(event store.Event) bool { return keyspace.Kind(event.Pair.Key) == object.KeyService }
	if slices.ContainsFunc(batch, isServiceEvent) {
		c.routes = table.Routes(slices.Collect(maps.Values(c.view.Services)))
	}
	return errors.Join(errs...)
}

func (c *storeCache) keepContent(event store.Event) {
	if event.Deleted {
		delete(c.contents, event.Pair.Key)
	} else {
		c.contents[event.Pair.Key] = event.Pair.Value
	}
}

// applyEvent decodes the event's value into values, or deletes the event's key from values.
func applyEvent[T any](values map[string]*T, event store.Event) error {
	if event.Deleted {
		delete(values, event.Pair.Key)
		return nil
	}

	value := new(T)
	if err := json.Unmarshal(event.Pair.Value, value); err != nil {
		return fmt.Errorf("read %s: %w", event.Pair.Key, err)
	}
	values[event.Pair.Key] = value
	return nil
}

// clusterState returns the cached state as it applies to the host self. The caller adds certificates, serials
// and files, for which private keys and secrets have to be decrypted.
func (c *storeCache) clusterState(self cluster.Node) *clusterState {
	state := &clusterState{
		rev:      c.rev,
		services: slices.Collect(maps.Values(c.view.Services)),
		routes:   c.routes,
		tasks:    slices.Collect(maps.Values(c.view.Tasks)),
	}
	if settings := c.settings[object.KeyEdge]; settings != nil {
		state.settings = *settings
	}

	for _, n := range c.networks {
		if n.Name == api.EdgeNetwork {
			state.networkID = n.ID
		}
	}

	var nodeLabels map[string]string
	if spec := c.nodes[keyspace.SpecPrefix+string(self.ID)]; spec != nil {
		nodeLabels = spec.Labels
	}
	state.proxyWanted = state.settings.Serves(self.IsWorker(), nodeLabels) && len(state.routes) > 0
	return state
}
