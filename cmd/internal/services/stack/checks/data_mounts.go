package checks

import (
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// This file has the checks that compare a service's mounts before and after a deploy. They look for storage switches:
// paths that have data now, and would show other files afterwards. A storage switch needs the flag --switch-storage.

// checkMountChanges reports each path at which a service has data, and would get different storage.
func (c *dataCheck) checkMountChanges(oldService, newService *object.Service) {
	const message = "%s has its data at %s in %s, and would get %s there"

	name := newService.Spec.Name
	oldMounts := storage.MountsOf(oldService, c.Services)
	newMounts := storage.MountsOf(newService, c.plannedServices)
	for _, target := range storage.MountTargets(oldMounts, newMounts) {
		oldStorage := oldMounts.PlaceOf(target)
		newStorage := newMounts.PlaceOf(target)
		if !c.hasData(oldService, oldStorage) || !c.isStorageSwitch(name, oldStorage, newStorage) {
			continue
		}

		getsSingleFile := slices.Contains(c.request.SingleFileMounts[name], target)
		wasWholeVolume := oldStorage.IsVolume() && oldStorage.PathInSource() == ""
		if getsSingleFile && !wasWholeVolume {
			// The user has added :ro to the mount of one of the project's files, as the client advises. Do not refuse that.
			c.addNote(message, name, target, oldStorage, newStorage)
		} else {
			c.addSwitch(api.MountAt(newService.Spec, target), message, name, target, oldStorage, newStorage)
		}
	}
}

// checkMovedVolumes reports each path at which a service has data that its new image no longer looks for. The mounts may be unchanged.
func (c *dataCheck) checkMovedVolumes(oldService, newService *object.Service) {
	name := newService.Spec.Name
	for _, move := range c.MovedVolumes[name] {
		// checkMountChanges sees an anonymous volume go.
		if old := storage.MountsOf(oldService, c.Services).PlaceOf(move.From); !old.IsAnonymous() && c.hasData(oldService, old) {
			c.addSwitch(api.MountAt(newService.Spec, move.From), "%s", move.Describe(name))
		}
	}
}

// isStorageSwitch reports whether replacing oldStorage by newStorage at one path takes data away from the named service.
func (c *dataCheck) isStorageSwitch(service string, oldStorage, newStorage storage.Place) bool {
	wasInsideMount := oldStorage.RelativePath != ""

	switch {
	case oldStorage.HasSameFiles(newStorage):
		return false
	case oldStorage.IsAnonymous() && !newStorage.IsPersistent() && c.hasUnknownImageVolumes(service):
		// The new image may declare the same volume.
		return false
	case oldStorage.IsAnonymous() && newStorage.IsAnonymous() && c.request.RenewAnonymous:
		// The user has asked for new anonymous volumes.
		return false
	case wasInsideMount && newStorage.RelativePath != "":
		// Any switch is reported for the mount around this path.
		return false
	case wasInsideMount && (newStorage.ReadOnly || !newStorage.IsPersistent()):
		// The deploy only lays something like a config file over a part of the data.
		return false
	case oldStorage.ReadOnly && newStorage.Target == "":
		// The service only stops reading data that another service writes.
		return false
	}
	return true
}

// hasUnknownImageVolumes reports whether the client could not read the VOLUME declarations of a service's new image,
// because the image is not available yet.
func (c *dataCheck) hasUnknownImageVolumes(service string) bool {
	return slices.Contains(c.request.UnknownImageServices, service)
}

// hasData reports whether some storage of a service may hold data that the stack has written, and that matters.
func (c *dataCheck) hasData(service *object.Service, s storage.Place) bool {
	isDisposable := volumebinding.HasDisposableData(&service.Spec)
	if !s.IsPersistent() || isDisposable || !c.mayExist(service, s) {
		return false
	}
	if !s.ReadOnly {
		return true
	}

	// A read-only mount counts only if a service of the stack writes to the same files.
	return slices.ContainsFunc(c.Services, func(other *object.Service) bool {
		return other.Spec.Labels[api.LabelStack] == c.stackName && slices.ContainsFunc(writableMounts(other), s.OverlapsMount)
	})
}

// writableMounts returns the mounts through which a service's first replica writes persistent data.
func writableMounts(service *object.Service) []mount.Mount {
	return volumebinding.Writable(volumebinding.Example(service, 1))
}

// checkDataTiedToReplicas reports data that only a service's running containers can reach, if the step replaces those
// containers. The specs do not show such data, so the client lists it in the request.
func (c *dataCheck) checkDataTiedToReplicas(st planning.Step) {
	if !st.ReplacesContainers && st.Action != api.ActionRestart {
		return
	}

	name := st.Spec.Name
	// At these paths, a container has a volume that is removed together with the container.
	for _, target := range c.request.EphemeralVolumePaths[name] {
		c.addSwitch(api.MountAt(st.Spec, target), "%s has its data at %s in a volume that goes with its replica: "+
			"save it with minictl compose cp, and copy it back afterwards", name, target)
	}
	// These host paths were replaced after a container had mounted them. The container still sees the old ones.
	for _, source := range c.request.Replaced[name] {
		c.addSwitch(mountOf(st.Spec, source), "%s has its data in the former %s, which was replaced since, and would get the present one",
			name, source)
	}
}

// checkRenamedService reports data that seems to get lost in a rename: the plan removes a service with data at some path,
// no service mounts that data afterwards, and newService has other storage at the same path.
func (c *dataCheck) checkRenamedService(newService *object.Service, p planning.Plan) {
	newMounts := storage.MountsOf(newService, c.plannedServices)
	for _, st := range p {
		removed := storage.ServiceNamed(c.Services, st.Spec.Name)
		if st.Action != api.ActionRemove || removed == nil {
			continue
		}

		oldMounts := storage.MountsOf(removed, c.Services)
		for _, target := range storage.MountTargets(oldMounts) {
			oldStorage := oldMounts.PlaceOf(target)
			newStorage := newMounts.PlaceOf(target)
			if oldStorage.IsAnonymous() && c.request.RenewAnonymous {
				// The user has asked for new anonymous volumes.
				continue
			}

			wroteData := !oldStorage.ReadOnly && c.hasData(removed, oldStorage)
			if wroteData && newStorage.IsPersistent() && !c.isMountedAfterPlan(oldStorage) {
				c.addSwitch(api.MountAt(newService.Spec, target),
					"%s has its data at %s in %s, and %s, which takes its place, would get %s there",
					removed.Spec.Name, target, oldStorage, newService.Spec.Name, newStorage)
			}
		}
	}
}

// isMountedAfterPlan reports whether any service would mount some of the storage after the plan.
func (c *dataCheck) isMountedAfterPlan(s storage.Place) bool {
	return slices.ContainsFunc(c.plannedServices, func(service *object.Service) bool {
		return slices.ContainsFunc(storage.MountsOf(service, nil), s.OverlapsMount)
	})
}
