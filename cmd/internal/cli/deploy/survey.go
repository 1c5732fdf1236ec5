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

// surveyTimeout bounds the wait for a host that has just died, or whose file server has.
const surveyTimeout = 20 * time.Second

// survey is what only one host knows: its volumes, and the files that its replicas hold.
type survey struct {
	host     string
	names    []string // of the volumes to ask for
	replicas []replica

	volumes []volume.Volume
	err     error
}

// replica is a running container that mounts paths of its host.
type replica struct {
	service   composefile.Service
	container string
	mounts    []mount.Mount

	replaced []string // the sources that are other files by now
	held     []string // the directories among those that it writes to
}

// surveysOf returns what to ask of which host, in the order of their names.
func surveysOf(s *stack, app *composefile.Application, bound []composefile.Bound) []*survey {
	named, byHost := namedVolumes(app), map[string]*survey{}
	on := func(node string) *survey {
		host := s.node(node).Description.Hostname
		byHost[host] = cmp.Or(byHost[host], &survey{host: host})
		return byHost[host]
	}
	has := func(node, name string) {
		if slices.Contains(named, name) {
			on(node).names = append(on(node).names, name)
		}
	}

	for _, b := range bound {
		has(b.Host, b.Volume)
	}
	for _, n := range s.nodes {
		if len(named) > 0 && len(s.own()) == 0 && n.Status.State == swarm.NodeStateReady { // stack rm or compose may have left some
			on(n.ID).names = named
		}
	}

	for _, v := range app.Services {
		there := s.service(v.Spec.Name)
		if there == nil {
			continue
		}

		for _, t := range s.tasksOf(there) {
			if !runsNow(t) {
				continue
			}
			for _, m := range t.Spec.ContainerSpec.Mounts {
				has(t.NodeID, m.Source)
			}
			if v.MountsPaths() && t.Status.ContainerStatus != nil {
				r := replica{service: v, container: t.Status.ContainerStatus.ContainerID, mounts: t.Spec.ContainerSpec.Mounts}
				on(t.NodeID).replicas = append(on(t.NodeID).replicas, r)
			}
		}
	}

	delete(byHost, "") // it has left the cluster
	return slices.SortedFunc(maps.Values(byHost), func(a, b *survey) int { return cmp.Compare(a.host, b.host) })
}

func runsNow(t swarm.Task) bool { return wanted(t) && t.Status.State == swarm.TaskStateRunning }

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

// survey asks the hosts that have something of an application, all at once.
func (d *deployer) survey(ctx context.Context, s *stack, app *composefile.Application) []*survey {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()

	surveys := surveysOf(s, app, d.bound)
	var asking sync.WaitGroup
	for _, v := range surveys {
		cl, err := d.clientOn(s, v.host)
		if s.node(v.host).Status.State != swarm.NodeStateReady {
			err = fmt.Errorf("%s is down", v.host)
		}
		if v.err = err; err == nil {
			asking.Go(func() { v.err = v.fill(ctx, cl) })
		}
	}
	asking.Wait()
	return surveys
}

func (v *survey) fill(ctx context.Context, cl *client.Client) error {
	if len(v.names) > 0 {
		all, err := cl.VolumeList(ctx, client.VolumeListOptions{Filters: make(client.Filters).Add("name", v.names...)})
		if errdefs.IsNotImplemented(err) { // a witness
			return nil
		}
		if err != nil {
			return err
		}
		v.volumes = slices.DeleteFunc(all.Items, func(there volume.Volume) bool { return there.Status[api.VolumeMovedTo] != nil })
	}

	for i := range v.replicas {
		if err := v.replicas[i].fill(ctx, cl); err != nil && !errdefs.IsNotFound(err) { // it has gone, or its host is yet to be upgraded
			return err
		}
	}
	return nil
}

func (r *replica) fill(ctx context.Context, cl *client.Client) (err error) {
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
			r.held = append(r.held, m.Source)
		}
	}
	return nil
}

// heldData returns the directories, by service, that replicas write to and their successors would not get.
func heldData(surveys []*survey) map[string][]string {
	held := map[string][]string{}
	for _, v := range surveys {
		for _, r := range v.replicas {
			held[r.service.Spec.Name] = append(held[r.service.Spec.Name], r.held...)
		}
	}
	return held
}
