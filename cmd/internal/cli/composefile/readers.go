package composefile

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"

	"github.com/minictl/minictl/cmd/internal/api/constraint"
)

// A read-only path in the state api.MountHost is only on the stack's home. On another host, its service would find an empty directory.
// This file tells whether such a service can run on the home. Services whose profile is off count too.

// readers returns the services that mount a path.
func (f *folder) readers(local string) (readers []types.ServiceConfig) {
	isOfPath := func(v types.ServiceVolumeConfig) bool {
		return v.Type == types.VolumeTypeBind && !absolute(v.Source) && f.local(v.Source) == local
	}
	for _, s := range f.t.model.AllServices() {
		if slices.ContainsFunc(s.Volumes, isOfPath) {
			readers = append(readers, s)
		}
	}
	return readers
}

// isReadElsewhere reports whether a service that mounts a path cannot be kept on the home.
func (f *folder) isReadElsewhere(local string) bool {
	return slices.ContainsFunc(f.readers(local), func(s types.ServiceConfig) bool { return f.mustLeaveHome(s) || f.isTiedElsewhere(s) })
}

// mustLeaveHome reports whether the files put replicas of a service on other hosts than the home.
func (f *folder) mustLeaveHome(s types.ServiceConfig) bool {
	if f.t.hasOneHost() {
		return false
	}
	return !f.homeMeets(s) || hasSpreadReplicas(s) && !namesHost(s)
}

func namesHost(s types.ServiceConfig) bool {
	return HostOf(value(s.Deploy).Placement.Constraints) != ""
}

// homeMeets reports whether the home meets a service's constraints.
func (f *folder) homeMeets(s types.ServiceConfig) bool {
	home := value(f.t.site.HomeNode)
	home.Description.Hostname = f.t.site.Home
	return constraint.Meets(value(s.Deploy).Placement.Constraints, home)
}

// isTiedElsewhere reports whether a service, or one that it must share a host with, has its data or its place on another host.
func (f *folder) isTiedElsewhere(s types.ServiceConfig) bool {
	existing, home := value(f.t.site.ExistingData), f.t.site.Home
	return slices.ContainsFunc(f.tiedServices(s), func(tied types.ServiceConfig) bool {
		name := f.t.fullName(tied.Name)
		hasVolumeElsewhere := slices.ContainsFunc(existing.VolumeBindings, func(b VolumeBinding) bool {
			return b.Host != home && (b.Service == name || slices.Contains(f.namedVolumes(tied), b.Volume))
		})
		isKeptElsewhere := existing.KeptOn[name] != "" && existing.KeptOn[name] != home
		return hasVolumeElsewhere || isKeptElsewhere || !f.homeMeets(tied)
	})
}

// tiedServices returns a service and those that share a volume or a namespace with it, directly or through others.
func (f *folder) tiedServices(s types.ServiceConfig) []types.ServiceConfig {
	tied, others := []types.ServiceConfig{s}, f.t.model.AllServices()
	delete(others, s.Name)
	for i := 0; i < len(tied); i++ {
		volumes := f.namedVolumes(tied[i])
		for name, other := range others {
			sharesVolume := slices.ContainsFunc(f.namedVolumes(other), func(v string) bool { return slices.Contains(volumes, v) })
			if sharesVolume && !hasSpreadReplicas(other) || borrowsFrom(tied[i], name) || borrowsFrom(other, tied[i].Name) {
				tied = append(tied, other)
				delete(others, name)
			}
		}
	}
	return tied
}

// namedVolumes returns the cluster's names for the named volumes that a service mounts.
func (f *folder) namedVolumes(s types.ServiceConfig) (names []string) {
	for _, v := range s.Volumes {
		if v.Type == types.VolumeTypeVolume && v.Source != "" {
			names = append(names, f.t.model.Volumes[v.Source].Name)
		}
	}
	return names
}

// borrowsFrom reports whether a service has a namespace or the volumes of another.
func borrowsFrom(s types.ServiceConfig, lender string) bool {
	isLender := func(entry string) bool { return entry == lender || strings.HasPrefix(entry, lender+":") }
	return slices.Contains([]string{s.NetworkMode, s.Pid, s.Ipc}, types.ServicePrefix+lender) || slices.ContainsFunc(s.VolumesFrom, isLender)
}

// hasSpreadReplicas reports whether the files ask for replicas on several hosts, whatever data they have.
func hasSpreadReplicas(s types.ServiceConfig) bool {
	deploy := value(s.Deploy)
	isGlobal := strings.HasPrefix(deploy.Mode, "global")
	return isGlobal || s.GetScale() > 1 && (len(deploy.Placement.Preferences) > 0 || deploy.Placement.MaxReplicas > 0)
}

// hasFreeReplicas reports whether a service has several replicas, which neither shared data nor a constraint keeps on one host.
func hasFreeReplicas(s types.ServiceConfig) bool {
	constraints := value(s.Deploy).Placement.Constraints
	sharesData := slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
		return v.Type == types.VolumeTypeVolume && v.Source != "" || v.Type == types.VolumeTypeBind && !v.ReadOnly
	})
	return s.GetScale() > 1 && !namesHost(s) && (len(constraints) > 0 || !sharesData)
}

// keepWithPath keeps a service on the home if it mounts a read-only path there, and refuses it if it must run elsewhere.
func (tr *mountTranslator) keepWithPath(local string) {
	f, s := tr.folder, *tr.given
	if f.given[f.top(local)] != "" || slices.Contains(f.live, local) {
		return
	}

	hasConstraints := len(value(s.Deploy).Placement.Constraints) > 0
	if mustLeave := f.mustLeaveHome(s) || hasConstraints && f.isTiedElsewhere(s); !mustLeave {
		tr.needs.readsHomePath = true
		tr.checkPathFollowsHome(local)
		return
	}

	// The home may have files that this checkout lacks.
	wasOnHome := value(tr.site.ExistingData).KeptOn[tr.spec.Name] == tr.site.Home
	if wasOnHome || len(filesIn(local)) > 0 {
		tr.report.refuse("volumes", "%s is only on %s, and %s runs on other hosts: give the mount %s: copy, or %[4]s: host if they have it too",
			f.written(local), tr.site.Home, s.Name, keyMount)
	}
}

// checkPathFollowsHome refuses a new home for a service that reads a path of the old one, unless the files are deployed from there.
func (tr *mountTranslator) checkPathFollowsHome(local string) {
	f := tr.folder
	existing := value(tr.site.ExistingData)
	running, exists := existing.Running()[tr.spec.Name]
	if !exists || tr.site.Here || f.stored[f.written(local)].State != api.MountHost {
		return
	}
	if was := HostOf(value(running.TaskTemplate.Placement).Constraints); was != "" && was != tr.site.Home {
		tr.report.refuse("volumes", "%s is only on %s, and %s would run on %s: deploy from a copy of the project on %[4]s, "+
			"or give the mount %s: copy, or %[5]s: host if %[4]s has it too", f.written(local), was, tr.given.Name, tr.site.Home, keyMount)
	}
}
