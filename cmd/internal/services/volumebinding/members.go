package volumebinding

import (
	"slices"
	"strings"
	"unicode"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// LabelGroup on a service names the database that it is a member of, within its stack. NoGroup says that it is a member of none.
const LabelGroup, NoGroup = "io.minictl.group", "none"

// OtherMembers returns the names of the services that form one replicated database with s. Without LabelGroup, services
// count as members if they share a stack and an image, and each has a volume of its own; see also likelyMembers.
func OtherMembers(s *object.Service, all []*object.Service) (names []string) {
	group := groupOf(s, all)
	if group == "" {
		return nil
	}

	members := xslices.Filter(all, func(other *object.Service) bool { return isNeighbour(s, other) && groupOf(other, all) == group })
	if s.Spec.Labels[LabelGroup] == "" && s.Rules().InProject {
		members = likelyMembers(s, members)
	}
	for _, member := range members {
		names = append(names, member.Spec.Name)
	}
	slices.Sort(names)
	return names
}

// likelyMembers narrows the guess for a compose project, which a wrong one would split. A backup job with the database's image keeps
// its files at another path, or has only that image's volume. Two applications often have a database each.
func likelyMembers(s *object.Service, others []*object.Service) []*object.Service {
	others = xslices.Filter(others, func(other *object.Service) bool {
		return hasDeclaredVolume(other) == hasDeclaredVolume(s) && (differOnlyInNumber(s, other) || storeAtOnePath(s, other))
	})
	if len(others) != 1 {
		return others
	}

	other := others[0]
	if differOnlyInNumber(s, other) || mentions(s, other) || mentions(other, s) {
		return others
	}
	return nil
}

func differOnlyInNumber(a, b *object.Service) bool {
	return strings.TrimRight(a.Spec.Name, "0123456789") == strings.TrimRight(b.Spec.Name, "0123456789")
}

// storeAtOnePath reports whether two services mount different volumes at the same target. Anonymous volumes count only for services
// that have no others.
func storeAtOnePath(a, b *object.Service) bool {
	volumes := func(s *object.Service) []mount.Mount {
		declared := hasDeclaredVolume(s)
		return xslices.Filter(Writable(Example(s, 1)), func(m mount.Mount) bool {
			return m.Type == mount.TypeVolume && isDeclared(s, m.Source) == declared
		})
	}
	theirs := volumes(b)
	return slices.ContainsFunc(volumes(a), func(m mount.Mount) bool {
		return slices.ContainsFunc(theirs, func(o mount.Mount) bool { return o.Target == m.Target && o.Source != m.Source })
	})
}

// hasDeclaredVolume reports whether a service writes to a volume that is not anonymous.
func hasDeclaredVolume(s *object.Service) bool {
	return slices.ContainsFunc(volumeNames(s), func(name string) bool { return isDeclared(s, name) })
}

func isDeclared(s *object.Service, volume string) bool {
	return !api.IsAnonymousVolumeOf(s.Spec.Name, strings.Replace(volume, api.AnonymousVolumeSuffix, ".1", 1))
}

// mentions reports whether a service's command or the values of its environment have the name that another has in the compose file.
func mentions(s, other *object.Service) bool {
	container := s.Spec.TaskTemplate.ContainerSpec
	texts := slices.Concat(container.Command, container.Args)
	for _, variable := range container.Env {
		_, value, _ := strings.Cut(variable, "=")
		texts = append(texts, value)
	}

	words := strings.FieldsFunc(strings.Join(texts, " "), func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' && r != '_'
	})
	return slices.Contains(words, strings.TrimPrefix(other.Spec.Name, other.Spec.Labels[api.LabelStack]+"_"))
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
