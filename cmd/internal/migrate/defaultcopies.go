package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// Up to 0.4.0, only data with a schedule was copied, and backups lacked the directories outside projects' folders. Default copies
// follow from the services, so nothing has to be converted. Only a manager knows which data gets them, and only each host knows the
// sizes. The upgrade's plan joins the two.

// measureTimeout is how long a host counts files for the plan. A size that takes longer is shown as unknown.
const measureTimeout = 20 * time.Second

// announceDefaultCopies changes nothing. It reports the data that gets default copies, and the directories that backups gain.
func announceDefaultCopies(ctx context.Context, c Cluster) error {
	if c.NewCopies == nil {
		return nil
	}
	shared, err := readView(ctx, c.Store)
	if err != nil {
		return err
	}
	copied, directories, err := snapshot.DefaultData(ctx, c.Store, shared)
	if err != nil {
		return err
	}
	c.NewCopies(copied)

	pair, _, err := store.Get(ctx, c.Store, "backup/repository", store.ReadFromLeader)
	if setting, _ := decodeTree(pair.Value); setting.text("location") != "" && len(directories) > 0 {
		c.Notify(fmt.Sprintf("The off-site backups will also have the directories among %s: see that there is room, "+
			"or leave a mount out with x-copies: false.", commaList(directories)))
	}
	return err
}

// readView returns the hosts, services and bindings in a store.
func readView(ctx context.Context, s store.Store) (transfer.View, error) {
	records, _, nodesErr := s.Range(ctx, keyspace.NodePrefix, store.ReadFromLeader)
	reports, reportsErr := object.Storages(ctx, s, store.ReadFromLeader)
	services, servicesErr := object.Services(ctx, s, store.ReadFromLeader)
	bindings, directories, bindingsErr := object.BindingsByKind(ctx, s, store.ReadFromLeader)

	view := transfer.View{Services: map[string]*object.Service{}, Bindings: bindings, Directories: directories}
	for _, service := range services {
		view.Services[service.Spec.Name] = service
	}
	for id, record := range node.DecodeAll(records, slog.New(slog.DiscardHandler)) {
		host := object.Node{Worker: record.IsWorker()}
		host.ID = string(id)
		host.Description.Hostname = record.Name
		if i := slices.IndexFunc(reports, func(report *object.Storage) bool { return report.Node == host.ID }); i >= 0 {
			host.Volumes = reports[i].Instances
		}
		if !record.Witness {
			view.Nodes = append(view.Nodes, host)
		}
	}
	slices.SortFunc(view.Nodes, func(a, b object.Node) int { return cmp.Compare(a.Name(), b.Name()) })
	return view, cmp.Or(nodesErr, reportsErr, servicesErr, bindingsErr)
}

// measureData changes nothing. It reports the sizes of this host's named volumes, and of the paths that its replicas write to.
func measureData(ctx context.Context, h Host) error {
	if h.DataSizes == nil {
		return nil
	}
	places, err := dataPlaces(h)
	if err != nil {
		return err
	}

	type result struct {
		source string
		size   int64
		err    error
	}
	results := make(chan result, len(places))
	for source, dir := range places {
		// A file system may hang, so nobody waits for this goroutine. It ends with the trial's process.
		go func() {
			size, err := volume.AllocatedIn(dir+"/", func() {}) // the slash makes the walk follow a symbolic link
			results <- result{source, size, err}
		}()
	}

	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	sizes := map[string]int64{}
	for range places {
		select {
		case measured := <-results:
			if measured.err == nil {
				sizes[measured.source] = measured.size
			}
		case <-ctx.Done():
		}
	}
	h.DataSizes(sizes)
	return nil
}

// dataPlaces returns the directories to measure, by the volume's name or the bind mount's source.
func dataPlaces(h Host) (map[string]string, error) {
	places := map[string]string{}
	volumesErr := state.Each(h.State, state.Volumes, func(v volume.Volume) {
		if !v.Anonymous() && !volume.Portable(v.Options) && v.MovedTo == "" {
			places[v.Name] = cmp.Or(v.Directory(), filepath.Join(h.Config.DataRoot, "volumes", v.Name, "_data"))
		}
	})
	containersErr := h.State.EachKey(state.Containers, func(_ string, value []byte) error {
		var c struct{ Spec container.Spec }
		if json.Unmarshal(value, &c) != nil || c.Spec.Config == nil || !object.IsTaskContainer(c.Spec.Name, c.Spec.Config.Labels) {
			return nil
		}
		for _, m := range c.Spec.Mounts {
			if source := path.Clean(m.Source); m.Type == mount.TypeBind && !m.ReadOnly && !container.IsSystemPath(source) {
				places[source] = source
			}
		}
		return nil
	})
	return places, cmp.Or(volumesErr, containersErr)
}
