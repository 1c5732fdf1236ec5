package composefile

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// VolumeNamer gives anonymous volumes and images' VOLUMEs the names under which they outlive their containers, as they do in compose.
type VolumeNamer struct {
	Running map[string]swarm.ServiceSpec // the stack's services, by name
	Bound   []Bound
	// NewGeneration is set for new, empty volumes. It is the least number that they get: the time, so that no forgotten volume has it.
	NewGeneration uint64
	// SwitchStorage is set if the user consents to other storage.
	SwitchStorage bool

	// The rest are results; see api.StackData.
	UnknownImage []string
	Unnamed      map[string][]string
	Notes        map[string][]string // by service

	kept map[string]swarm.ServiceSpec
}

// AssignNames names a service's volumes, after those of its lenders. targets are its image's. If that is not at hand, the volumes stay as they are.
func (k *VolumeNamer) AssignNames(spec *swarm.ServiceSpec, targets []string, known bool) {
	c, was := spec.TaskTemplate.ContainerSpec, k.Running[spec.Name]
	if !known {
		k.UnknownImage = append(k.UnknownImage, spec.Name)
		for _, m := range value(was.TaskTemplate.ContainerSpec).Mounts {
			if strings.HasSuffix(m.Source, api.PerSlot) {
				targets = append(targets, m.Target)
			}
		}
	}

	tied := slices.ContainsFunc(c.Mounts, func(m mount.Mount) bool { return m.Type == mount.TypeVolume }) ||
		HostOf(value(spec.TaskTemplate.Placement).Constraints) != "" || len(api.Lenders(*spec)) > 0
	for _, target := range targets {
		switch target = path.Join("/", target); {
		case k.has(*spec, target, k.kept):
		case len(api.Lenders(was)) > 0 && !k.has(was, target, nil) && !k.SwitchStorage && k.NewGeneration == 0:
			// Release 2bbf4e8 named none beside volumes_from. A name would replace the replica, and its data would go with it.
			if k.Unnamed == nil {
				k.Unnamed = map[string][]string{}
			}
			k.Unnamed[spec.Name] = append(k.Unnamed[spec.Name], target)
		default:
			k.add(spec, target, tied)
		}
	}

	for i, m := range c.Mounts {
		if base, anonymous := strings.CutSuffix(m.Source, api.PerSlot); anonymous {
			c.Mounts[i].Source = k.current(base, was) + api.PerSlot
		}
	}

	if k.kept == nil {
		k.kept = map[string]swarm.ServiceSpec{}
	}
	k.kept[spec.Name] = *spec
}

// has reports whether a service has something at target, or may get it through volumes_from. Lenders that next lacks are as they run.
func (k *VolumeNamer) has(spec swarm.ServiceSpec, target string, next map[string]swarm.ServiceSpec) bool {
	run, _ := api.RunOptionsOf(spec.TaskTemplate) // the translation has written them
	if mounted(spec.TaskTemplate.ContainerSpec, run.HostConfig.Tmpfs, target) {
		return true
	}

	all := map[string]swarm.ServiceSpec{}
	maps.Copy(all, k.Running)
	maps.Copy(all, next)

	for chain, i := []string{spec.Name}, 0; i < len(chain); i++ {
		if i > 0 {
			spec = all[chain[i]]
		}
		run, _ = api.RunOptionsOf(spec.TaskTemplate)
		lent := slices.ContainsFunc(value(spec.TaskTemplate.ContainerSpec).Mounts, func(m mount.Mount) bool {
			return m.Type != mount.TypeTmpfs && m.Target == escape(target)
		})
		if lent || len(run.HostConfig.VolumesFrom) > len(api.Lenders(spec)) { // what a stranger lends is not known
			return true
		}
		chain = appendNew(chain, api.Lenders(spec)...)
	}
	return false
}

// add gives a service a volume for its image, and says what that costs one that nothing else ties to a host.
func (k *VolumeNamer) add(spec *swarm.ServiceSpec, target string, tied bool) {
	c := spec.TaskTemplate.ContainerSpec
	c.Mounts = append(c.Mounts, mount.Mount{
		Type: mount.TypeVolume, Source: anonymousVolumeName(spec.Name, target), Target: escape(target),
		VolumeOptions: &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: spec.Labels[api.LabelStack]}},
	})

	var costs []string
	if !tied && spec.Mode.Replicated != nil && spec.Labels["io.minictl.volumes"] != "anywhere" {
		costs = append(costs, "waits for its host if that fails")
	}
	if value(spec.UpdateConfig).Order == swarm.UpdateOrderStartFirst {
		costs = append(costs, "stops before its update starts")
	}
	if len(costs) > 0 {
		note := fmt.Sprintf("%s keeps %s, a VOLUME of its image, so each replica %s: if nothing there must last, add tmpfs: [%[2]s]",
			cmp.Or(c.Labels[api.LabelComposeService], spec.Name), target, strings.Join(costs, ", and "))
		if k.Notes == nil {
			k.Notes = map[string][]string{}
		}
		k.Notes[spec.Name] = append(k.Notes[spec.Name], note)
	}

	for _, u := range []*swarm.UpdateConfig{spec.UpdateConfig, spec.RollbackConfig} {
		if u != nil {
			u.Order = swarm.UpdateOrderStopFirst
		}
	}
}

// current returns an anonymous volume's name with the mark of its renewal: a new one, the one in use, or the last that was used.
func (k *VolumeNamer) current(base string, was swarm.ServiceSpec) string {
	var last uint64
	for _, b := range k.Bound {
		last = max(last, renewalOf(base, b.Volume))
	}

	for _, m := range value(was.TaskTemplate.ContainerSpec).Mounts {
		if k.NewGeneration == 0 && strings.HasPrefix(m.Source, base+".") {
			return strings.TrimSuffix(m.Source, api.PerSlot)
		}
		last = max(last, renewalOf(base, m.Source))
	}

	if k.NewGeneration != 0 {
		last = max(last+1, k.NewGeneration) // a clock may be wrong, or have been
	}
	if last == 0 {
		return base
	}
	return base + "." + strconv.FormatUint(last, 36)
}

// renewalOf returns the number in a name of the form BASE.MARK.SLOT, or 0.
func renewalOf(base, volume string) uint64 {
	rest, ours := strings.CutPrefix(volume, base+".")
	mark, _, marked := strings.Cut(rest, ".")
	n, err := strconv.ParseUint(mark, 36, 63)
	if !ours || !marked || err != nil {
		return 0
	}
	return n
}
