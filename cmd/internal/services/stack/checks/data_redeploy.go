package checks

import (
	"path"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
)

// Removing a stack leaves its volumes and its files on the hosts. The checks in this file apply when such a stack is
// deployed again. If it would start without that data, they report a storage switch (addSwitch): a path that had
// data would show other files. That refuses the deploy unless the user passes --switch-storage.
//
// Bindings outlive their service, so an instance's boundService tells which removed service has used it.

// checkLeftoverVolumes reports the volumes that a removed service has left, and that the new service of the same name
// seems to replace with other volumes. newVolumes names the new service's volumes that do not exist yet.
func (c *dataCheck) checkLeftoverVolumes(service *object.Service, newVolumes []string) {
	name := service.Spec.Name
	imageVolumesUnknown := c.hasUnknownImageVolumes(name)

	var abandoned []volumeInstance
	var reusesVolume bool
	for _, instance := range c.volumeInstances() {
		if instance.boundService != name {
			continue
		}

		switch {
		case instance.isMountedBy(service):
			reusesVolume = true
		case slices.ContainsFunc(c.plannedServices, instance.isMountedBy):
			// Another service takes the volume over.
		case api.IsAnonymousVolumeOf(name, instance.name) && (c.request.RenewAnonymous || imageVolumesUnknown):
			// Either the user has asked for new anonymous volumes, or the image may turn out to declare this volume.
		default:
			abandoned = append(abandoned, instance)
		}
	}

	// The paths at which the old volumes were mounted are not known, so they cannot be compared. If the service gets no
	// new volume and returns to some of its old ones, then no volume seems to be replaced.
	if len(newVolumes) == 0 && (reusesVolume || imageVolumesUnknown) {
		return
	}
	for _, instance := range abandoned {
		c.addSwitch(mountOf(service.Spec, instance.name), "%s has left its data in volume %s on %s, and would start without it",
			name, instance.name, instance.node.Name())
	}
}

// noteReusedAnonymousVolumes tells the user if a new service gets an anonymous volume that exists from an earlier deploy.
func (c *dataCheck) noteReusedAnonymousVolumes(service *object.Service) {
	for _, m := range storage.MountsOf(service, nil) {
		s := storage.Place{Mount: m}
		isFilledNow := c.request.Seeds[strings.Replace(s.Source, api.AnonymousVolumeSuffix, ".1", 1)] != ""
		if s.IsAnonymous() && c.mayExist(service, s) && !isFilledNow {
			c.addNote("%s gets %s at %s as it was left: -V gives it an empty one", service.Spec.Name, s, m.Target)
		}
	}
}

// checkLeftoverFiles reports a removed stack that wrote files at its old site, and would now write at a different site.
// A site is the host that stands in for compose's single machine (the "home"), and the project's folder on that host.
func (c *dataCheck) checkLeftoverFiles(p planning.Plan) {
	if planning.HasServiceOfStack(c.Services, c.stackName) {
		// The stack was not removed, so the other checks can compare its services' mounts.
		return
	}

	oldSite := c.Site
	oldHomeExists := slices.ContainsFunc(c.Nodes, func(node object.Node) bool { return node.Name() == oldSite.Home })
	if !oldSite.WritesHostPaths || !oldHomeExists {
		// No service wrote to a directory of the old home, or that host has left the cluster with its files.
		return
	}

	homeChanges := c.newSite.Home != oldSite.Home
	folderChanges := oldSite.Folder != "" && c.newSite.Folder != oldSite.Folder
	for _, st := range p {
		for _, m := range writableMounts(planning.ServiceFromSpec(st.Spec)) {
			// A different folder matters only to mounts in or beside the project's folder, such as ./data or ../data.
			_, isNearFolder := storage.CutDir(storage.Place{Mount: m}.Location(), path.Dir(c.newSite.Folder))
			if homeChanges || (folderChanges && isNearFolder) {
				c.addSwitch(api.MountAt(st.Spec, m.Target), "%s has left files %s, and would start with those %s",
					c.stackName, describeSite(oldSite), describeSite(c.newSite))
			}
		}
	}
}

// describeSite returns a phrase such as "in /srv/shop on host1".
func describeSite(site api.StackSite) string {
	if site.Folder == "" {
		return "on " + site.Home
	}
	return "in " + site.Folder + " on " + site.Home
}
