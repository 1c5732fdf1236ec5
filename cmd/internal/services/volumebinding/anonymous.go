package volumebinding

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// This file is about the volumes that no user has named, mostly those of an image's VOLUME. A deploy names them, so they bind like any
// other. Those of Swarm's services stay anonymous, and pass from task to task on one host: see object.Inheritance.

// PassesOnVolumes reports whether a task's anonymous volumes are for its successor too. Each run of a job starts afresh.
func PassesOnVolumes(t *object.Task) bool {
	service := &swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: t.Labels}}
	return !t.Rules().NamesVolumes && t.Iteration == nil && !HasDisposableData(service)
}

// AnonymousAdvice warns of each of a service's AnonymousTargets.
func AnonymousAdvice(s *object.Service, declared []string) (out []string) {
	lifetime := "which a replica keeps until it is removed or has to leave its host"
	if s.Rules().NamesVolumes || api.IsJob(s.Spec) {
		lifetime = "so each task starts without its predecessor's files there"
	}
	for _, target := range AnonymousTargets(s, declared) {
		out = append(out, fmt.Sprintf("service %s has an anonymous volume at %s, %s. No backup has it. "+
			"For data, mount a volume at that very path: --mount %s", s.Spec.Name, target, lifetime, shellword.Quote("src=NAME,dst="+target)))
	}
	return out
}

// AnonymousTargets returns the paths at which the tasks of a service have anonymous volumes that matter, sorted. declared are its image's.
func AnonymousTargets(s *object.Service, declared []string) []string {
	if HasDisposableData(&s.Spec) || s.HasTemporaryVolumes() {
		return nil
	}
	return AnonymousTargetsOf(Example(s, 1), declared)
}

// AnonymousTargetsOf returns the paths at which a task has plain, writable, anonymous volumes, sorted. declared are its image's.
func AnonymousTargetsOf(t *object.Task, declared []string) []string {
	anonymous := map[string]bool{}
	for _, target := range declared {
		anonymous[path.Join("/", target)] = true
	}
	if run := t.Options.Run; run != nil {
		if len(run.HostConfig.VolumesFrom) > 0 { // they may bring a volume for any path
			clear(anonymous)
		}
		for target := range run.HostConfig.Tmpfs {
			delete(anonymous, path.Clean(target))
		}
	}
	for _, m := range t.Mounts() {
		anonymous[path.Clean(m.Target)] = m.Type == mount.TypeVolume && m.Source == "" && !m.ReadOnly && len(options(m)) == 0
	}

	return slices.DeleteFunc(slices.Sorted(maps.Keys(anonymous)), func(target string) bool { return !anonymous[target] })
}

// VolumeMove says that a service has data at From, while its new image declares To instead, and would start without that data.
type VolumeMove struct{ From, To string }

// Describe words the move for a refusal.
func (m VolumeMove) Describe(service string) string {
	return fmt.Sprintf("%s has its data at %s, but its new image has moved that VOLUME to %s, and would start without the data",
		service, m.From, m.To)
}

// MovedVolumes returns the paths with data that a service's image no longer declares, if it declares another in their place. before and
// after are the VOLUME paths of the images of was and now.
func MovedVolumes(was, now *object.Service, before, after []string) (moves []VolumeMove) {
	if HasDisposableData(&now.Spec) {
		return nil
	}

	for _, from := range pathsMissingIn(after, before) {
		old := mountAt(was, from)
		isWritten := slices.ContainsFunc(Writable(Example(was, 1)), func(m mount.Mount) bool { return path.Clean(m.Target) == from })
		isInherited := !api.IsJob(was.Spec) && slices.Contains(AnonymousTargets(was, before), from)
		added := slices.DeleteFunc(pathsMissingIn(before, after), func(to string) bool { return !mayHoldData(now, to) })
		hasFollowed := old.Source != "" && slices.ContainsFunc(added, func(to string) bool { return mountAt(now, to).Source == old.Source })
		if (isWritten || isInherited) && len(added) > 0 && !hasFollowed {
			moves = append(moves, VolumeMove{From: from, To: added[0]})
		}
	}
	return moves
}

// pathsMissingIn returns those of paths that others lacks, cleaned and sorted.
func pathsMissingIn(others, paths []string) (missing []string) {
	for _, p := range paths {
		p = path.Join("/", p)
		if !slices.ContainsFunc(others, func(other string) bool { return path.Join("/", other) == p }) {
			missing = append(missing, p)
		}
	}
	slices.Sort(missing)
	return missing
}

// mayHoldData reports whether what a service writes to one of its image's VOLUME paths would be on a disk.
func mayHoldData(s *object.Service, target string) bool {
	if run := s.Options.Run; run != nil {
		if _, isTmpfs := run.HostConfig.Tmpfs[target]; isTmpfs {
			return false
		}
	}
	m := mountAt(s, target)
	return m.Type != mount.TypeTmpfs && !m.ReadOnly
}

// HasNamedMountAt reports whether a user has mounted a volume or a host's path at exactly that target.
func HasNamedMountAt(s *object.Service, target string) bool {
	source := mountAt(s, target).Source
	return source != "" && !strings.HasSuffix(source, api.AnonymousVolumeSuffix)
}

// mountAt returns a service's mount at a clean target, or the zero Mount.
func mountAt(s *object.Service, target string) mount.Mount {
	for _, m := range s.Mounts() {
		if path.Clean(m.Target) == target {
			return m
		}
	}
	return mount.Mount{}
}
