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
	"github.com/moby/moby/api/types/swarm"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	rules "github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

const optionPortSecurity = "io.minictl.port_security"

// AddUnapplied adds to what is not applied.
func (a *Application) AddUnapplied(format string, args ...any) {
	a.Unapplied = appendNew(a.Unapplied, fmt.Sprintf(format, args...))
}

// refuse adds to what stops a deploy.
func (a *Application) refuse(format string, args ...any) {
	a.Refusals = appendNew(a.Refusals, fmt.Sprintf(format, args...))
}

// CompareVolume adds what a host's volume lacks of the files. It keeps the options and labels that it began with.
func (a *Application) CompareVolume(host string, there mobyvolume.Volume) {
	if slices.ContainsFunc(a.Volumes, func(v Volume) bool { return v.Name == there.Name && v.source != nil }) {
		return // see PlanEdits
	}
	options, labels := volumeSettings(a.Specs(), there.Name)
	if labels == nil {
		return
	}

	// A volume that was created by hand, moved or restored may differ from files that have not changed. Those ask for nothing new.
	deployedOptions, _ := volumeSettings(a.deployed, there.Name)
	asksForOtherStorage := !maps.Equal(options, deployedOptions) && manifest.FromLabels(labels).Bind == ""

	const differs = "volume %s on %s differs from the files in %s, and cannot change: "
	keys := differing("driver_opts", escapeValues(there.Options), options)
	if len(keys) > 0 && asksForOtherStorage {
		a.refuse(differs+"change the files back, or give it another name and add --switch-storage to start on other storage",
			there.Name, host, strings.Join(keys, ", "))
		return
	}
	if keys = append(keys, differing("labels", usersOwn(escapeValues(there.Labels)), usersOwn(labels))...); len(keys) > 0 {
		a.AddUnapplied(differs+"give it another name, or change the files back", there.Name, host, strings.Join(keys, ", "))
	}
}

// CompareUnseenVolume is CompareVolume for a host that does not answer. It goes by the options with which the services are deployed.
func (a *Application) CompareUnseenVolume(host, name string) {
	options, labels := volumeSettings(a.Specs(), name)
	deployedOptions, deployedLabels := volumeSettings(a.deployed, name)
	if labels != nil && deployedLabels != nil && manifest.FromLabels(labels).Bind == "" && !maps.Equal(options, deployedOptions) {
		a.refuse("volume %s on %s cannot get other driver_opts: change the files back, or give it another name and add --switch-storage", name, host)
	}
}

// volumeSettings returns what services would create a volume with. labels is nil if none mounts it, or if it is external.
func volumeSettings(specs []swarm.ServiceSpec, name string) (options, labels map[string]string) {
	for _, spec := range specs {
		for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
			if o := value(m.VolumeOptions); m.Source == name && o.Labels != nil {
				options = value(o.DriverConfig).Options
				merged := maps.Clone(o.Labels)
				maps.Insert(merged, maps.All(labels))
				labels = merged
			}
		}
	}
	return options, labels
}

// CompareNetwork adds what one of the cluster's networks lacks of the files.
func (a *Application) CompareNetwork(there network.Network) {
	i := slices.IndexFunc(a.Networks, func(n Network) bool { return n.Name == there.Name && !n.External })
	if i < 0 {
		return
	}
	n := a.Networks[i]
	o := n.Options

	// Without the label in the files, a network keeps its layout until the user updates it.
	wantsOneInterface := api.HasOneInterface(o.Driver, o.Labels)
	if n.givesLayout && wantsOneInterface != api.HasOneInterface(there.Driver, there.Labels) {
		a.refuse("network %s differs from the files in %s: first run minictl network update --one-interface=%t %[1]s",
			n.Name, api.LabelOneInterface, wantsOneInterface)
	}
	wantsClosed := api.ClosedToWorkers(o.Driver, o.Labels)
	if _, isGiven := o.Labels[api.LabelWorkers]; isGiven && wantsClosed != api.ClosedToWorkers(there.Driver, there.Labels) {
		a.refuse("network %s differs from the files in %s: first run minictl network update --workers=%t %[1]s",
			n.Name, api.LabelWorkers, !wantsClosed)
	}

	const differs = "network %s differs from the files in %s, and cannot change: give it another name, or change the files back"
	if keys := n.unmetSettings(there); len(keys) > 0 {
		a.refuse(differs, n.Name, strings.Join(keys, ", "))
	} else if keys := n.leftoverSettings(there); len(keys) > 0 {
		a.AddUnapplied(differs, n.Name, strings.Join(keys, ", "))
	}
}

// unmetSettings names what the files ask of a network's addresses and security, and the network lacks. A deploy has checked its
// driver, its subnets and the options that the files give before.
func (n Network) unmetSettings(there network.Network) (keys []string) {
	o, ipam := n.Options, value(n.Options.IPAM)
	for key, differs := range sorted(map[string]bool{
		"driver_opts." + optionPortSecurity: there.Options[optionPortSecurity] == "false" && o.Options[optionPortSecurity] == "",

		"enable_ipv4":  o.EnableIPv4 != nil && *o.EnableIPv4 != there.EnableIPv4,
		"ipam.driver":  ipam.Driver != "" && ipam.Driver != there.IPAM.Driver,
		"ipam.options": len(ipam.Options) > 0 && !maps.Equal(ipam.Options, there.IPAM.Options),
		"ipam.config": slices.ContainsFunc(ipam.Config, func(want network.IPAMConfig) bool {
			return !slices.ContainsFunc(there.IPAM.Config, func(has network.IPAMConfig) bool { return n.meets(has, want) })
		}),
	}) {
		if differs {
			keys = append(keys, key)
		}
	}
	return keys
}

// leftoverSettings names a network's other labels, and what it has although the files do not ask for that.
func (n Network) leftoverSettings(there network.Network) []string {
	o := n.Options
	options := maps.Clone(there.Options)
	if o.Options[optionVNI] == "" { // the cluster has chosen it
		delete(options, optionVNI)
	}

	keys := slices.Concat(differing("driver_opts", options, o.Options), differing("labels", usersOwn(there.Labels), usersOwn(o.Labels)),
		differing("ipam.options", there.IPAM.Options, value(o.IPAM).Options))
	if o.EnableIPv4 == nil && !there.EnableIPv4 {
		keys = append(keys, "enable_ipv4")
	}
	if o.EnableIPv6 == nil && there.EnableIPv6 {
		keys = append(keys, "enable_ipv6")
	}
	return keys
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

// Mounted lists those of a host's paths that the files mount in the service, or returns "".
func (s Service) Mounted(sources []string) string {
	sources = xslices.Filter(sources, func(source string) bool {
		return !rules.IsSameOnAllHosts(source) &&
			slices.ContainsFunc(s.Spec.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool { return m.Source == escape(source) })
	})
	slices.Sort(sources)
	return strings.Join(slices.Compact(sources), ", ")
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

// InputsChangedSince lists some of the files that a one-shot service mounts, and that have changed since its run ended, or returns "".
func (s Service) InputsChangedSince(ended time.Time) string {
	for _, root := range s.inputs {
		if changed := newer(filesIn(root), ended); len(changed) > 0 {
			return someBelow(root, changed)
		}
	}
	return ""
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
