package overview

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/runtime/volume"
)

// Volume is one host's copy of a named volume.
type Volume struct {
	volume.Instance
	Host       Host          // only ID and Name are set if it has left the cluster
	Bindings   []api.Binding // of the replicas that are tied to it
	Containers []Container   // that mount it, stopped ones too
}

// Lost reports whether a replica is tied to data that is not in this copy.
func (v Volume) Lost() bool {
	return slices.ContainsFunc(v.Bindings, func(b api.Binding) bool { return b.VolumeID != "" && (b.VolumeID != v.ID || v.MovedTo != "") })
}

// readVolumes returns the volumes that hosts have or that replicas are tied to, by name and host. They come from the store, so
// they are known of a host that is down. It also returns the replicas' bindings to directories.
func readVolumes(ctx context.Context, from Services, hosts []Host) (_ []Volume, directories []api.Binding, _ error) {
	storages, err := from.Storages(ctx)
	if err != nil {
		return nil, nil, err
	}
	bindings, err := from.BindingList(ctx, nil)
	if err != nil {
		return nil, nil, err
	}

	members := map[string]Host{}
	for _, h := range hosts {
		members[h.ID] = h
	}

	type place struct{ node, name string }
	all := map[place]Volume{}
	for _, s := range storages {
		h, member := members[s.Node]
		if !member {
			continue
		}
		for _, c := range believed(s.Instances, h) {
			all[place{h.ID, c.Name}] = Volume{Instance: c, Host: h}
		}
	}

	for _, b := range bindings {
		if b.IsDirectory() {
			directories = append(directories, b)
			continue
		}
		v := all[place{b.NodeID, b.Volume}]
		v.Name, v.Host = b.Volume, members[b.NodeID]
		v.Host.ID, v.Host.Name = b.NodeID, cmp.Or(v.Host.Name, b.Node)

		b.Status = untrusted.Line(b.Status)
		v.Bindings = append(v.Bindings, b)
		all[place{b.NodeID, b.Volume}] = v
	}

	for _, h := range hosts {
		for _, c := range h.Containers() {
			for _, name := range c.Volumes {
				if v, named := all[place{h.ID, name}]; named {
					v.Containers = append(v.Containers, c)
					all[place{h.ID, name}] = v
				}
			}
		}
	}

	return slices.SortedFunc(maps.Values(all), func(a, b Volume) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host.Name, b.Host.Name), cmp.Compare(a.Host.ID, b.Host.ID))
	}), directories, nil
}

// VolumeElsewhere implements server.OverviewBackend. It asks no host, since clients routinely look for volumes that do not exist.
func (o *Overview) VolumeElsewhere(ctx context.Context, name string) (hosts []string) {
	storages, _ := o.cfg.Services.Storages(ctx) // the error that this adds to is true without it
	has := map[string]bool{}
	for _, s := range storages {
		if slices.ContainsFunc(s.Instances, func(c volume.Instance) bool { return c.Name == name && c.MovedTo == "" }) {
			has[s.Node] = true
		}
	}
	if len(has) == 0 {
		return nil
	}

	status := o.cfg.Cluster.BriefStatus(ctx)
	for _, n := range status.Nodes {
		if has[n.ID] && n.ID != status.Self {
			hosts = append(hosts, n.Name)
		}
	}

	slices.Sort(hosts)
	return hosts
}

// believed returns what counts of the volumes that a host reports.
func believed(copies []volume.Instance, h Host) (out []volume.Instance) {
	if !h.Worker {
		return copies
	}

	for _, c := range untrusted.First(copies, maxVolumes) {
		c.Name, c.MovedTo = untrusted.Word(c.Name), untrusted.Word(c.MovedTo)
		out = append(out, c)
	}
	return out
}
