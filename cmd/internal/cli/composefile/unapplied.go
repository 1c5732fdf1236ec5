package composefile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	rules "github.com/minictl/minictl/runtime/container"
)

// AddUnapplied adds to what is not applied.
func (a *Application) AddUnapplied(format string, args ...any) {
	a.Unapplied = appendNew(a.Unapplied, fmt.Sprintf(format, args...))
}

// CompareVolume adds what a host's volume lacks of the files. It keeps the options and labels that it began with.
func (a *Application) CompareVolume(host string, there mobyvolume.Volume) {
	if slices.ContainsFunc(a.Volumes, func(v Volume) bool { return v.Name == there.Name && v.source != nil }) {
		return // see PlanEdits
	}

	var wanted *mount.VolumeOptions
	labels := map[string]string{}
	for _, s := range a.Services {
		for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
			if m.Source == there.Name && value(m.VolumeOptions).Labels != nil { // an external one has none
				wanted = m.VolumeOptions
				maps.Copy(labels, wanted.Labels)
			}
		}
	}
	if wanted == nil {
		return
	}

	keys := slices.Concat(differing("driver_opts", escapeValues(there.Options), value(wanted.DriverConfig).Options),
		differing("labels", usersOwn(escapeValues(there.Labels)), usersOwn(labels)))
	if len(keys) > 0 {
		a.AddUnapplied("volume %s on %s differs from the files in %s, and cannot change: give it another name, or change the files back",
			there.Name, host, strings.Join(keys, ", "))
	}
}

// CompareNetwork adds what one of the cluster's networks lacks of the files.
func (a *Application) CompareNetwork(there network.Network) {
	i := slices.IndexFunc(a.Networks, func(n Network) bool { return n.Name == there.Name && !n.External })
	if i < 0 {
		return
	}
	n := a.Networks[i]
	o, ipam := n.Options, value(n.Options.IPAM)

	options := maps.Clone(there.Options)
	if o.Options[optionVNI] == "" { // the cluster has chosen it
		delete(options, optionVNI)
	}
	keys := slices.Concat(differing("driver_opts", options, o.Options), differing("labels", usersOwn(there.Labels), usersOwn(o.Labels)),
		differing("ipam.options", there.IPAM.Options, ipam.Options))

	for key, differs := range sorted(map[string]bool{
		"enable_ipv4": o.EnableIPv4 != nil && *o.EnableIPv4 != there.EnableIPv4 || o.EnableIPv4 == nil && !there.EnableIPv4,
		"ipam.driver": ipam.Driver != "" && ipam.Driver != there.IPAM.Driver,
		"ipam.config": slices.ContainsFunc(ipam.Config, func(want network.IPAMConfig) bool {
			return !slices.ContainsFunc(there.IPAM.Config, func(has network.IPAMConfig) bool { return n.meets(has, want) })
		}),
		"enable_ipv6": o.EnableIPv6 == nil && there.EnableIPv6, // any other change of it is refused
	}) {
		if differs {
			keys = append(keys, key)
		}
	}

	// Without the label in the files, a network keeps its layout until the user updates it.
	wantsOneInterface := api.HasOneInterface(o.Driver, o.Labels)
	if n.givesLayout && wantsOneInterface != api.HasOneInterface(there.Driver, there.Labels) {
		a.AddUnapplied("network %s differs from the files in %s: minictl network update --one-interface=%t %[1]s",
			n.Name, api.LabelOneInterface, wantsOneInterface)
	}

	wantsClosed := api.ClosedToWorkers(o.Driver, o.Labels)
	if _, isGiven := o.Labels[api.LabelWorkers]; isGiven && wantsClosed != api.ClosedToWorkers(there.Driver, there.Labels) {
		a.AddUnapplied("network %s differs from the files in %s: minictl network update --workers=%t %[1]s", n.Name, api.LabelWorkers, !wantsClosed)
	}

	if len(keys) > 0 {
		a.AddUnapplied("network %s differs from the files in %s, and cannot change: give it another name, or change the files back",
			n.Name, strings.Join(keys, ", "))
	}
}

// meets reports whether a network's subnet is as the files want one. What they leave out, the cluster or the translation chooses.
func (n Network) meets(has, want network.IPAMConfig) bool {
	return cmp.Or(want.Subnet, has.Subnet) == has.Subnet && cmp.Or(want.Gateway, has.Gateway) == has.Gateway &&
		(!n.ranged || has.IPRange == want.IPRange) && maps.Equal(has.AuxAddress, want.AuxAddress)
}

// MountsPaths reports whether the service mounts files that are its host's own.
func (s Service) MountsPaths() bool {
	return slices.ContainsFunc(s.Spec.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool {
		return m.Type == mount.TypeBind && !rules.IsSameOnAllHosts(m.Source)
	})
}

// CompareMounts adds the paths that a host has replaced since it gave them to a replica, as far as the files mount them.
func (a *Application) CompareMounts(s Service, host string, replaced []string) {
	replaced = xslices.Filter(replaced, func(source string) bool {
		return !rules.IsSameOnAllHosts(source) &&
			slices.ContainsFunc(s.Spec.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool { return m.Source == escape(source) })
	})

	slices.Sort(replaced)
	if len(replaced) > 0 {
		a.AddUnapplied("%s still has the former %s, which %s has replaced since: move any data over, then run minictl service restart %[1]s",
			s.Spec.Name, strings.Join(slices.Compact(replaced), ", "), host)
	}
}

// inputs returns the paths of the Site's folder that only the user and this service change, if this command can see them.
func (s *service) inputs() (out []string) {
	site := s.t.site
	for _, p := range s.needs.paths {
		shared := slices.ContainsFunc(slices.Collect(maps.Values(s.t.services)), func(o *service) bool {
			return o != s && slices.ContainsFunc(o.needs.paths, func(w hostPath) bool {
				return w.written && (within(p.path, w.path) || within(w.path, p.path))
			})
		})
		if site.Here && site.Folder != "" && within(p.path, site.Folder) && !shared {
			out = append(out, p.path)
		}
	}
	return out
}

// CompareRun adds the files that a one-shot service mounts, and that have changed since its run ended.
func (a *Application) CompareRun(s Service, ended time.Time) {
	for _, root := range s.inputs {
		if changed := newer(filesIn(root), ended); len(changed) > 0 {
			a.AddUnapplied("%s has not run since the changes to %s: minictl service restart %[1]s runs it again", s.Spec.Name, someBelow(root, changed))
		}
	}
}

// differing names the keys in which two maps differ. It shows no value, which may be a password.
func differing(kind string, a, b map[string]string) (keys []string) {
	all := map[string]string{}
	maps.Copy(all, a)
	maps.Copy(all, b)

	for key := range sorted(all) {
		was, had := a[key]
		if now, has := b[key]; had != has || was != now {
			keys = append(keys, kind+"."+key)
		}
	}
	return keys
}

// usersOwn returns labels without those that docker, compose and minictl set.
func usersOwn(labels map[string]string) map[string]string {
	out := maps.Clone(labels)
	maps.DeleteFunc(out, func(key, _ string) bool {
		return slices.ContainsFunc([]string{"com.docker.", "io.minictl."}, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	})
	return out
}
