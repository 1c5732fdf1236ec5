package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// bindDirectories binds each replica with a writable bind mount to the host on which it runs, or last ran. Before protocol 8, only volumes
// did so.
func bindDirectories(ctx context.Context, c Cluster) error {
	state, tasks, err := readPlacement(ctx, c.Store)
	if err != nil {
		return err
	}
	// A pinned service has stayed on its host before, so its user notices nothing.
	isFree := map[string]bool{}
	for _, service := range state.Services {
		isFree[service.Spec.Name] = volumebinding.PinnedHost(service.Spec) == ""
		service.Spec.TaskTemplate.Placement = nil // the data is where the tasks are, whatever the constraints say
	}
	table := volumebinding.New(state)
	table.Reconcile(tasks)

	added, _ := table.Changes()
	for _, binding := range added {
		if !binding.IsDirectory() || !binding.Used {
			continue // the leader sees to the others
		}
		op, err := object.Put(binding.Key(), binding)
		if err != nil {
			return err
		}
		if _, err := c.Store.Txn(ctx, store.Txn{Then: []store.Op{op}}); err != nil {
			return err
		}
	}

	var described []string
	for _, binding := range table.All() {
		if binding.Used && isFree[binding.Service] {
			described = append(described, fmt.Sprintf("%s (%s on %s)", binding.Replica, binding.Volume, binding.Host))
		}
	}
	if len(described) > 0 {
		c.Notify(fmt.Sprintf("These replicas stay with the directories that they write to, and wait if their host fails: %s. If all hosts "+
			"share such a directory, give its service the label %s.", commaList(described), volumebinding.AnywhereLabel))
	}
	return nil
}

// readPlacement returns what the bindings of a store follow from. The tasks are sorted, the oldest first. Damaged records are left out.
func readPlacement(ctx context.Context, s store.Store) (volumebinding.State, []*object.Task, error) {
	pairs, _, err := append(store.Prefixes{object.KeyService}, object.TaskKeys()...).Range(ctx, s, store.ReadFromLeader)
	if err != nil {
		return volumebinding.State{}, nil, err
	}
	view := object.NewView()
	for _, pair := range pairs {
		_, _ = view.Apply([]store.Event{{Pair: pair, Rev: pair.Rev}})
	}
	hosts, err := readHosts(ctx, s)

	state := volumebinding.State{
		Services: slices.Collect(maps.Values(view.Services)), Nodes: hosts, Bindings: slices.Collect(maps.Values(view.Bindings)),
	}
	tasks := slices.SortedFunc(maps.Values(view.Tasks), object.Older)
	if len(tasks) > 0 {
		state.Now = tasks[len(tasks)-1].Created.Truncate(time.Second) // a repeated run must write the same
	}
	return state, tasks, err
}

// readHosts returns the members with their IDs and names.
func readHosts(ctx context.Context, s store.Store) (hosts []object.Node, err error) {
	pairs, _, err := s.Range(ctx, "node/", store.ReadFromLeader)
	for _, pair := range pairs {
		record, _ := decodeTree(pair.Value)
		host := swarm.Node{ID: strings.TrimPrefix(pair.Key, "node/"), Description: swarm.NodeDescription{Hostname: record.text("name")}}
		hosts = append(hosts, object.Node{Node: host})
	}
	return hosts, err
}
