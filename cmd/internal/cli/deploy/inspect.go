package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// inspectTimeout limits the wait for a host that has just died, or whose file server has.
const inspectTimeout = 20 * time.Second

// startRecordDelay is how long a container's process may have run before its host records the start.
const startRecordDelay = 5 * time.Second

// hostInspection collects facts that only one host knows: how its volumes are configured, and whether its replicas'
// bind mounts are stale, because the mounted file or directory was replaced on the host after the container started.
// A deploy uses the facts to find differences from the compose files, and to protect data.
type hostInspection struct {
	host        string
	volumeNames []string        // the volumes to ask for
	replicas    []replicaMounts // the containers to ask about
	ended       []replicaMounts // such as jobs, which can still show their home mounts

	// The results of load.
	volumes      []volume.Volume
	projectFiles map[string]*api.ProjectFiles          // by volume
	homeMounts   map[string]composefile.HomeComparison // by path
	isDown       bool
	err          error
}

// replicaMounts describes a container that bind-mounts paths of its host.
type replicaMounts struct {
	service   composefile.Service
	container string
	mounts    []mount.Mount

	// The results of load. A mount's source is replaced if its path on the host now leads to a different file or
	// directory, while the container still sees the old one.
	replaced     []string
	removed      []string // the replaced sources that no longer exist
	replacedData []string // the replaced sources that may hold data: writable directories, and files that were written
}

// inspectHosts concurrently inspects the hosts that have volumes or bind mounts of the application.
func (d *deployer) inspectHosts(ctx context.Context, stack *stackState, app *composefile.Application) []*hostInspection {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	inspections := planInspections(stack, app, d.volumeBindings)
	var wg sync.WaitGroup
	for _, inspection := range inspections {
		hostClient, err := d.clientOn(stack, inspection.host)
		switch {
		case stack.node(inspection.host).Status.State != swarm.NodeStateReady:
			inspection.isDown = true
			inspection.err = fmt.Errorf("%s is down", inspection.host)
		case err != nil:
			inspection.err = err
		default:
			wg.Go(func() { inspection.err = inspection.load(ctx, hostClient, app) })
		}
	}
	wg.Wait()
	return inspections
}

// planInspections decides which volumes and containers to ask each host about. The result is sorted by host name.
func planInspections(stack *stackState, app *composefile.Application, bindings []composefile.VolumeBinding) []*hostInspection {
	appVolumes := namedVolumes(app)
	byHost := map[string]*hostInspection{}
	inspectionOf := func(node string) *hostInspection {
		host := stack.node(node).Description.Hostname
		if byHost[host] == nil {
			byHost[host] = &hostInspection{host: host}
		}
		return byHost[host]
	}
	addVolume := func(node, name string) {
		if slices.Contains(appVolumes, name) {
			inspection := inspectionOf(node)
			inspection.volumeNames = append(inspection.volumeNames, name)
		}
	}

	for _, binding := range bindings {
		addVolume(binding.Host, binding.Volume)
	}
	if len(appVolumes) > 0 && len(stack.ownServices()) == 0 {
		// The stack has no services yet, but stack rm or docker compose may have left volumes on any host.
		for _, node := range stack.nodes {
			if node.Status.State == swarm.NodeStateReady {
				inspectionOf(node.ID).volumeNames = appVolumes
			}
		}
	}

	for _, service := range app.Services {
		existing := stack.service(service.Spec.Name)
		if existing == nil {
			continue
		}

		for _, task := range stack.tasksOf(existing) {
			replica := replicaMounts{service: service, mounts: task.Spec.ContainerSpec.Mounts}
			if task.Status.ContainerStatus != nil {
				replica.container = task.Status.ContainerStatus.ContainerID
			}
			hasEnded := task.Status.State == swarm.TaskStateComplete || task.Status.State == swarm.TaskStateFailed
			if hasEnded && len(service.HomeMounts) > 0 && replica.container != "" && stack.node(task.NodeID).Status.State != swarm.NodeStateDown {
				inspection := inspectionOf(task.NodeID)
				inspection.ended = append(inspection.ended, replica)
			}
			if !api.TaskServes(task) {
				continue
			}

			for _, m := range task.Spec.ContainerSpec.Mounts {
				addVolume(task.NodeID, m.Source)
			}
			if (service.MountsPaths() || len(service.HomeMounts) > 0) && task.Status.ContainerStatus != nil {
				inspection := inspectionOf(task.NodeID)
				inspection.replicas = append(inspection.replicas, replica)
			}
		}
	}

	delete(byHost, "") // a host that has left the cluster has no name
	return slices.SortedFunc(maps.Values(byHost), func(a, b *hostInspection) int { return cmp.Compare(a.host, b.host) })
}

// namedVolumes returns the volumes that the application mounts, except for anonymous volumes. A deploy names those
// too, but with a suffix that stands for the replica's number.
func namedVolumes(app *composefile.Application) (names []string) {
	for _, service := range app.Services {
		for _, m := range service.Spec.TaskTemplate.ContainerSpec.Mounts {
			if m.Type == mount.TypeVolume && !strings.HasSuffix(m.Source, api.AnonymousVolumeSuffix) {
				names = append(names, m.Source)
			}
		}
	}
	return names
}

// load queries the host and stores the results.
func (h *hostInspection) load(ctx context.Context, hostClient *client.Client, app *composefile.Application) error {
	if len(h.volumeNames) > 0 {
		list, err := hostClient.VolumeList(ctx, client.VolumeListOptions{Filters: make(client.Filters).Add("name", h.volumeNames...)})
		if errdefs.IsNotImplemented(err) {
			return nil // the host is a witness, which only votes and has no volumes or containers
		}
		if err != nil {
			return err
		}
		// Leave out the outdated volumes that stay behind when a volume moves to another host.
		h.volumes = slices.DeleteFunc(list.Items, isLeftover)
	}

	h.projectFiles = map[string]*api.ProjectFiles{}
	for _, v := range app.Volumes {
		i := slices.IndexFunc(h.volumes, func(here volume.Volume) bool { return here.Name == v.Name })
		if i < 0 || (!v.CanSendEdits() && !v.HasAccessChanges(h.volumes[i])) {
			continue
		}
		state, err := clusterapi.New(hostClient).VolumeProjectFiles(ctx, v.Name)
		if err != nil {
			return err
		}
		h.projectFiles[v.Name] = &state
	}

	for i := range h.replicas {
		// NotFound means that the container is gone.
		if err := h.replicas[i].load(ctx, hostClient); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	h.compareHomeMounts(ctx, hostClient)
	return nil
}

// compareHomeMounts compares this folder's files with those that the replicas have from the project's folder on the host. It skips a
// mount that it cannot read, which then counts as not compared.
func (h *hostInspection) compareHomeMounts(ctx context.Context, hostClient *client.Client) {
	h.homeMounts = map[string]composefile.HomeComparison{}
	for _, replica := range slices.Concat(h.replicas, h.ended) {
		for _, m := range replica.service.HomeMounts {
			// A replica with a replaced mount does not show what the host has.
			if _, isDone := h.homeMounts[m.Path]; isDone || len(replica.replaced) > 0 || !replica.hasMountAt(m.Target) {
				continue
			}
			archive, err := hostClient.CopyFromContainer(ctx, replica.container, client.CopyFromContainerOptions{SourcePath: m.Target})
			if err != nil {
				continue
			}

			h.homeMounts[m.Path] = m.Compare(ctx, archive.Content)
			archive.Content.Close()
		}
	}
}

// hasMountAt reports whether the replica already has the mount that the files want at a path.
func (r *replicaMounts) hasMountAt(target string) bool {
	wanted := find(r.service.Spec.TaskTemplate.ContainerSpec.Mounts, func(m *mount.Mount) bool { return m.Target == target })
	return wanted != nil && slices.ContainsFunc(r.mounts, func(m mount.Mount) bool { return m.Target == target && m.Source == wanted.Source })
}

// load asks the host which of the container's mount sources were replaced.
func (r *replicaMounts) load(ctx context.Context, hostClient *client.Client) (err error) {
	host := clusterapi.New(hostClient)
	if r.replaced, err = host.Replaced(ctx, r.container); err != nil || len(r.replaced) == 0 {
		return err
	}
	if r.removed, err = host.Removed(ctx, r.container); err != nil {
		return err
	}

	for _, m := range r.mounts {
		if m.ReadOnly || !slices.Contains(r.replaced, m.Source) {
			continue
		}

		found, err := hostClient.ContainerStatPath(ctx, r.container, client.ContainerStatPathOptions{Path: m.Target})
		if err != nil {
			return err
		}

		// Editors replace a file when they save it, and configuration is often mounted without :ro. So only a written file is data.
		hasData := found.Stat.Mode.IsDir()
		if found.Stat.Mode.IsRegular() {
			started, err := earliestStart(ctx, hostClient, r.container)
			if err != nil {
				return err
			}
			hasData = found.Stat.Mtime.After(started)
		}
		if hasData {
			r.replacedData = append(r.replacedData, m.Source)
		}
	}
	return nil
}

// earliestStart returns a time, by the host's clock, before which a container's present process cannot have written anything.
func earliestStart(ctx context.Context, hostClient *client.Client, container string) (time.Time, error) {
	found, err := hostClient.ContainerInspect(ctx, container, client.ContainerInspectOptions{})
	if err != nil || found.Container.State == nil {
		return time.Time{}, err
	}

	// An invalid time becomes the zero time, so that every file counts as written.
	created, _ := time.Parse(time.RFC3339Nano, found.Container.Created)
	started, _ := time.Parse(time.RFC3339Nano, found.Container.State.StartedAt)
	return slices.MaxFunc([]time.Time{created, started.Add(-startRecordDelay)}, time.Time.Compare), nil
}

// replacedData returns, by service, the replaced paths that running replicas still write to. New replicas
// would not see that data.
func replacedData(inspections []*hostInspection) map[string][]string {
	paths := map[string][]string{}
	for _, inspection := range inspections {
		for _, replica := range inspection.replicas {
			name := replica.service.Spec.Name
			paths[name] = append(paths[name], replica.replacedData...)
		}
	}
	return paths
}
