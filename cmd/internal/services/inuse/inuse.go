// Package inuse tells a host whether the cluster needs a volume or an image that the host is about to prune. bound.go has the
// narrower question for a volume that a user removes by its name, and protected.go that for the data of protected stacks.
//
//   - A service needs the image and the volumes in its spec, at any scale and on any host. The same goes for the previous
//     spec, to which the service would roll back.
//   - A stack needs the images and volumes of its releases (its deployed versions), and any that a running deploy has reserved.
//   - A schedule of snapshots needs its volume.
//   - A service needs the volumes through which the directories of its bind mounts are copied.
//   - A volume that stands for a path of a project's folder is needed even after its stack is removed.
//
// The caller checks the uses that only its own host knows of, such as containers.
package inuse

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/volume"
)

// state holds every object in the cluster's store that can need a volume or an image.
type state struct {
	specs           []*object.Service          // the services' present and previous specs, and the specs in releases that are not old
	oldSpecs        []*object.Service          // those in oldReleases
	deploys         map[string]api.DeployNeeds // the reservations of running deploys, by stack
	releases        []*object.Release
	currentReleases []*object.Release  // at most one for each stack
	oldReleases     []*object.Release  // those before a stack's previous release
	tasks           []*object.Task     // only tasks that have not ended
	bindings        []*object.Binding  // each ties a replica to a volume on one host
	schedules       []*object.Schedule // of volumes' snapshots
}

// cache has the decoded forms of the state's large objects. A prune reads the state again for each volume or image.
type cache struct {
	releases object.ReleaseCache
	services object.ServiceCache
	tasks    object.TaskCache
}

// loadState reads the state. With fresh, the store first catches up with the leader.
//
// The reads are not atomic, so their order matters. A deploy names an image first in its claim (its lock on the stack),
// then in its release, and then in the services. Reading in the same order finds the image in at least one of them.
func (c *cache) loadState(ctx context.Context, st store.Store, fresh bool) (*state, error) {
	s := &state{deploys: map[string]api.DeployNeeds{}}

	claims, err := object.Claims(ctx, st, fresh)
	if err != nil {
		return nil, err
	}
	for stack, claim := range claims {
		s.deploys[stack] = claim.DeployNeeds
	}

	if err := s.loadReleases(ctx, st, &c.releases, fresh); err != nil {
		return nil, err
	}

	services, err := c.services.Services(ctx, st, fresh)
	if err != nil {
		return nil, err
	}
	for _, service := range services {
		s.specs = append(s.specs, service)
		if service.Previous != nil {
			s.addSpec(service.ID, *service.Previous)
		}
		if target := service.BeforeContent; target != nil && target.Spec != nil {
			s.addSpec(service.ID, *target.Spec)
		}
	}

	tasks, err := c.tasks.Tasks(ctx, st, fresh)
	if err != nil {
		return nil, err
	}
	s.tasks = slices.DeleteFunc(tasks, (*object.Task).Ended)

	volumes, directories, err := object.BindingsByKind(ctx, st, fresh)
	if err != nil {
		return nil, err
	}
	s.bindings = slices.Concat(volumes, directories)

	s.schedules, err = object.Schedules(ctx, st, fresh)
	return s, err
}

func (s *state) loadReleases(ctx context.Context, st store.Store, releases *object.ReleaseCache, fresh bool) error {
	stacks, err := object.Stacks(ctx, st, fresh)
	if err != nil {
		return err
	}
	s.releases, err = releases.Releases(ctx, st, fresh)
	if err != nil {
		return err
	}

	for _, release := range s.releases {
		if release.IsOld(stacks) {
			s.oldReleases = append(s.oldReleases, release)
			s.oldSpecs = append(s.oldSpecs, specsOf(&release.ReleaseSpec)...)
			continue
		}
		s.addRelease(&release.ReleaseSpec)

		isCurrent := slices.ContainsFunc(stacks, func(stack *object.Stack) bool {
			return stack.Name == release.Stack && stack.Current() != nil && stack.Current().Number == release.Number
		})
		if isCurrent {
			s.currentReleases = append(s.currentReleases, release)
		}
	}
	return nil
}

func (s *state) addRelease(release *api.ReleaseSpec) { s.specs = append(s.specs, specsOf(release)...) }

func specsOf(release *api.ReleaseSpec) (specs []*object.Service) {
	for _, recorded := range release.Services {
		service := &object.Service{}
		service.SetSpec(recorded.Spec)
		specs = append(specs, service)
	}
	return specs
}

func (s *state) addSpec(serviceID string, spec swarm.ServiceSpec) {
	service := &object.Service{ID: serviceID}
	service.SetSpec(spec)
	s.specs = append(s.specs, service)
}

// needsVolume reports whether a volume on the given node is needed.
func (s *state) needsVolume(node object.Node, instance volume.Instance) bool {
	for _, service := range slices.Concat(s.specs, s.oldSpecs) {
		// The name is enough, even if the replica uses another host's volume: a user may yet have to choose between the two.
		if volumebinding.Names(service, node, instance.Name) || mountsDirectoryOf(service, instance.Name) {
			return true
		}
	}
	for _, binding := range s.bindings {
		if isBoundTo(binding, node.ID, instance) && (s.hasService(binding.Service) || isProjectPath(binding)) {
			return true
		}
	}
	for _, schedule := range s.schedules {
		if schedule.Volume == instance.Name {
			return true
		}
	}
	return s.isReservedByDeploy(instance.Name)
}

// mountsDirectoryOf reports whether a volume stands for the source of a service's bind mount. The leader would create such a volume again
// with a new identity, and so copy all its data once more.
func mountsDirectoryOf(service *object.Service, volumeName string) bool {
	return slices.ContainsFunc(service.Mounts(), func(m mount.Mount) bool {
		return m.Type == mount.TypeBind && service.DirectoryVolume(m.Source) == volumeName
	})
}

// isBoundTo reports whether a binding refers to a volume on the given node.
func isBoundTo(binding *object.Binding, nodeID string, instance volume.Instance) bool {
	// The ID matches a volume that has just moved to the node, while the binding still names the old node.
	return binding.Volume == instance.Name && (binding.Node == nodeID || binding.ID == instance.ID)
}

// isProjectPath reports whether a bound volume stands for a path of its project's folder. Such a volume lacks a Filling if an
// early release or an import has made it.
func isProjectPath(binding *object.Binding) bool {
	project, _, _ := strings.Cut(binding.Service, "_")
	return api.StandsForPath(project, binding.Volume)
}

func (s *state) hasService(name string) bool {
	return slices.ContainsFunc(slices.Concat(s.specs, s.oldSpecs), func(service *object.Service) bool { return service.Spec.Name == name })
}

// isReservedByDeploy reports whether a running deploy may be about to use a volume.
func (s *state) isReservedByDeploy(volumeName string) bool {
	for stack, reserved := range s.deploys {
		// The stack's prefix counts too: the volumes that an image declares get their names only once the image is built.
		if strings.HasPrefix(volumeName, stack+"_") || slices.Contains(reserved.Volumes, volumeName) {
			return true
		}
	}
	return false
}

// successor returns the name of the host whose volume a user has chosen in place of the given node's, or "".
func (s *state) successor(nodeID string, instance volume.Instance) string {
	if instance.Portable { // the contents are not on any host's disks
		return ""
	}

	var host string
	for _, binding := range s.bindings {
		if binding.Volume != instance.Name {
			continue
		}
		if binding.Node == nodeID { // a replica still uses this node's volume
			return ""
		}
		if binding.Chosen && binding.Global == "" {
			host = max(host, binding.Host) // the same result for any order of the bindings
		}
	}
	return host
}

// neededImages maps each needed image reference to one of its users: "service web". A reference is needed on every host,
// which also protects the images that hosts have prefetched.
func (s *state) neededImages() map[string]string {
	needed := map[string]string{}
	for stack, reserved := range s.deploys {
		for _, ref := range reserved.Images {
			needed[ref] = "the deploy of " + stack
		}
	}

	for _, task := range s.tasks {
		addImage(needed, task.Name, task.Spec)
		if task.PreviousImage != "" && task.Wanted() { // its successor will need the assets too
			needed[task.PreviousImage] = "service " + task.Name
		}
	}
	maps.Copy(needed, s.lastingImages())
	return needed
}

// lastingImages returns the part of neededImages that stays needed until a service or a stack changes.
func (s *state) lastingImages() map[string]string {
	needed := map[string]string{}
	for _, release := range s.releases {
		for _, ref := range imagesOf(release) {
			needed[ref] = fmt.Sprintf("release %d of stack %s", release.Number, release.Stack)
		}
	}
	for _, service := range s.specs {
		addImage(needed, service.Spec.Name, service.Spec.TaskTemplate)
	}
	return needed
}

func addImage(needed map[string]string, service string, spec swarm.TaskSpec) {
	for _, ref := range api.ImagesOf(spec.ContainerSpec) {
		needed[ref] = "service " + service
	}
}

func (s *state) needsImage(img image.Image) bool {
	for ref := range s.neededImages() {
		if img.Is(ref) {
			return true
		}
	}
	return false
}
