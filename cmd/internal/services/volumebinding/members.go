package volumebinding

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// LabelGroup on a service names the database that it is a member of, within its stack. NoGroup says that it is a member of none.
const LabelGroup, NoGroup = "io.minictl.group", "none"

// OtherMembers returns the names of the services that form one replicated database with s. Without LabelGroup, services
// count as members if they share a stack and an image, and each has a volume of its own.
func OtherMembers(s *object.Service, all []*object.Service) (names []string) {
	group := groupOf(s, all)
	if group == "" {
		return nil
	}

	for _, other := range all {
		if isNeighbour(s, other) && groupOf(other, all) == group {
			names = append(names, other.Spec.Name)
		}
	}
	slices.Sort(names)
	return names
}

// isNeighbour reports whether two different services belong to one stack.
func isNeighbour(a, b *object.Service) bool {
	return a.Spec.Name != b.Spec.Name && a.Spec.Labels[api.LabelStack] == b.Spec.Labels[api.LabelStack]
}

// groupOf returns a key that the members of one database share within a stack, or "" if s cannot be a member.
func groupOf(s *object.Service, all []*object.Service) string {
	label := s.Spec.Labels[LabelGroup]
	switch {
	case label == NoGroup || s.Spec.Mode.Replicated == nil:
		return ""
	case label != "":
		return "label " + label
	case s.Spec.Labels[api.LabelStack] == "" || HasDisposableData(&s.Spec):
		return ""
	}

	// A web server and its worker have one image too, but share their volumes.
	own := volumeNames(s)
	for _, other := range all {
		if len(own) > 0 && isNeighbour(s, other) && other.Spec.Mode.Replicated != nil && imageName(other) == imageName(s) {
			shared := volumeNames(other)
			own = slices.DeleteFunc(own, func(name string) bool { return slices.Contains(shared, name) })
		}
	}
	if len(own) == 0 {
		return ""
	}
	return "image " + imageName(s)
}

// volumeNames returns the volumes that a service writes to, including those that a deploy has named for it.
func volumeNames(s *object.Service) (names []string) {
	// Example builds the task that the service would have in slot 1.
	for _, m := range Writable(Example(s, 1)) {
		if m.Type == mount.TypeVolume {
			names = append(names, m.Source)
		}
	}
	return names
}

// imageName leaves out the digest, which differs between members during their update.
func imageName(s *object.Service) string {
	if s.Spec.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	name, _, _ := strings.Cut(s.Spec.TaskTemplate.ContainerSpec.Image, "@")
	return name
}
