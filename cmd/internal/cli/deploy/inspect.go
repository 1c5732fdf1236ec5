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

// inspectTimeout bounds the wait for a host that has just died, or whose file server has.
const inspectTimeout = 20 * time.Second

// hostInspection is what only one host knows: its volumes, and the files that its replicas hold.
type hostInspection struct {
	host        string
	volumeNames []string // of the volumes to ask for
	replicas    []replicaMounts

	volumes []volume.Volume
	err     error
}

// replicaMounts is a running container that mounts paths of its host.
type replicaMounts struct {
	service   composefile.Service
	container string
	mounts    []mount.Mount

	replaced         []string // the sources that are other files by now
	replacedDataDirs []string // the directories among those that it writes to
}

// planInspections returns what to ask of which host, in the order of their names.
func planInspections(s *stackState, app *composefile.Application, bound []composefile.Bound) []*hostInspection {
	named, byHost := namedVolumes(app), map[string]*hostInspection{}
	on := func(node string) *hostInspection {
		host := s.node(node).Description.Hostname
		byHost[host] = cmp.Or(byHost[host], &hostInspection{host: host})
		return byHost[host]
	}
	has := func(node, name string) {
		if slices.Contains(named, name) {
			on(node).volumeNames = append(on(node).volumeNames, name)
		}
	}

	for _, b := range bound {
		has(b.Host, b.Volume)
	}
	for _, n := range s.nodes {
		if len(named) > 0 && len(s.ownServices()) == 0 && n.Status.State == swarm.NodeStateReady { // stack rm or compose may have left some
			on(n.ID).volumeNames = named
		}
	}

	for _, v := range app.Services {
		there := s.service(v.Spec.Name)
		if there == nil {
			continue
		}

		for _, t := range s.tasksOf(there) {
			if !isRunning(t) {
				continue
			}
			for _, m := range t.Spec.ContainerSpec.Mounts {
				has(t.NodeID, m.Source)
			}
			if v.MountsPaths() && t.Status.ContainerStatus != nil {
				r := replicaMounts{service: v, container: t.Status.ContainerStatus.ContainerID, mounts: t.Spec.ContainerSpec.Mounts}
				on(t.NodeID).replicas = append(on(t.NodeID).replicas, r)
			}
		}
	}

	delete(byHost, "") // it has left the cluster
	return slices.SortedFunc(maps.Values(byHost), func(a, b *hostInspection) int { return cmp.Compare(a.host, b.host) })
}

func isRunning(t swarm.Task) bool { return isDesired(t) && t.Status.State == swarm.TaskStateRunning }

// namedVolumes returns the volumes that the files declare or fill.
func namedVolumes(app *composefile.Application) (names []string) {
	for _, v := range app.Services {
		for _, m := range v.Spec.TaskTemplate.ContainerSpec.Mounts {
			if m.Type == mount.TypeVolume && !strings.HasSuffix(m.Source, api.PerSlot) {
				names = append(names, m.Source)
			}
		}
	}
	return names
}

// inspectHosts asks the hosts that have something of an application, all at once.
func (d *deployer) inspectHosts(ctx context.Context, s *stackState, app *composefile.Application) []*hostInspection {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	surveys := planInspections(s, app, d.boundVolumes)
	var asking sync.WaitGroup
	for _, v := range surveys {
		cl, err := d.clientOn(s, v.host)
		if s.node(v.host).Status.State != swarm.NodeStateReady {
			err = fmt.Errorf("%s is down", v.host)
		}
		if v.err = err; err == nil {
			asking.Go(func() { v.err = v.load(ctx, cl) })
		}
	}
	asking.Wait()
	return surveys
}

func (v *hostInspection) load(ctx context.Context, cl *client.Client) error {
	if len(v.volumeNames) > 0 {
		all, err := cl.VolumeList(ctx, client.VolumeListOptions{Filters: make(client.Filters).Add("name", v.volumeNames...)})
		if errdefs.IsNotImplemented(err) { // a witness
			return nil
		}
		if err != nil {
			return err
		}
		v.volumes = slices.DeleteFunc(all.Items, func(there volume.Volume) bool { return there.Status[api.VolumeMovedTo] != nil })
	}

	for i := range v.replicas {
		if err := v.replicas[i].load(ctx, cl); err != nil && !errdefs.IsNotFound(err) { // it has gone, or its host is yet to be upgraded
			return err
		}
	}
	return nil
}

func (r *replicaMounts) load(ctx context.Context, cl *client.Client) (err error) {
	if r.replaced, err = clusterapi.New(cl).Replaced(ctx, r.container); err != nil {
		return err
	}

	for _, m := range r.mounts {
		if m.ReadOnly || !slices.Contains(r.replaced, m.Source) {
			continue
		}

		found, err := cl.ContainerStatPath(ctx, r.container, client.ContainerStatPathOptions{Path: m.Target})
		if err != nil {
			return err
		}
		if found.Stat.Mode.IsDir() { // a file is replaced by every editor
			r.replacedDataDirs = append(r.replacedDataDirs, m.Source)
		}
	}
	return nil
}

// replacedDataDirs returns the directories, by service, that replicas write to and their successors would not get.
func replacedDataDirs(surveys []*hostInspection) map[string][]string {
	held := map[string][]string{}
	for _, v := range surveys {
		for _, r := range v.replicas {
			held[r.service.Spec.Name] = append(held[r.service.Spec.Name], r.replacedDataDirs...)
		}
	}
	return held
}
