package writers

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
)

// Container holds the facts about a newcomer or a holder. Facts that are expensive to gather are functions, which [Decide] calls only
// if it needs them.
type Container struct {
	Spec   *container.Spec
	Mounts []Mount
	// Commands returns the result of [Commands] for the container.
	Commands func() []Command

	// Only a holder has the remaining fields.
	Processes func() []process.Process
	Started   bool          // it has a process
	Age       time.Duration // since its process started, or before that, since it was admitted
}

// Mount is a volume or a bind mount through which a container can write.
type Mount struct {
	Source string // the volume's name, or the path on the host
	Target string
	Place  volume.Place
}

// sharedMount returns the first of c's mounts with data that the other container has mounted too. A mount of / or /dev does not count.
func (c *Container) sharedMount(other *Container) (Mount, bool) {
	for _, own := range c.Mounts {
		for _, theirs := range other.Mounts {
			isData := !container.ShowsHost(own.Source) && !container.ShowsHost(theirs.Source)
			if isData && own.Place.Overlaps(theirs.Place) {
				return own, true
			}
		}
	}
	return Mount{}, false
}

func (c *Container) overlaps(other Mount) bool {
	return slices.ContainsFunc(c.Mounts, func(m Mount) bool { return m.Place.Overlaps(other.Place) })
}

// hasOwnStorage reports whether c has a mount that the other container cannot write to.
func (c *Container) hasOwnStorage(other *Container) bool {
	return slices.ContainsFunc(c.Mounts, func(m Mount) bool { return !other.overlaps(m) })
}

// mountOf returns the innermost mount that has a path of the container, or nil.
func (c *Container) mountOf(file string) *Mount {
	var innermost *Mount
	for i, m := range c.Mounts {
		if isWithin(file, m.Target) && (innermost == nil || len(m.Target) > len(innermost.Target)) {
			innermost = &c.Mounts[i]
		}
	}
	return innermost
}

// pathsTo returns the paths by which c can write to a file of the holder.
func (c *Container) pathsTo(holder *Container, file string) (paths []string) {
	from := holder.mountOf(file)
	if from == nil {
		return nil
	}

	for _, to := range c.Mounts {
		translated, isReachable := translate(file, *from, to)
		if !isReachable {
			continue
		}
		isCovered := c.mountOf(translated).Target != to.Target
		if !isCovered {
			paths = append(paths, translated)
		}
	}
	return paths
}

// translate turns the path of a file below one mount into its path below another.
func translate(file string, from, to Mount) (string, bool) {
	if down, found := to.Place.PathTo(from.Place); found {
		return path.Join(to.Target, down, strings.TrimPrefix(file, from.Target)), true
	}

	down, found := from.Place.PathTo(to.Place)
	top := path.Join(from.Target, down)
	return path.Join(to.Target, strings.TrimPrefix(file, top)), found && isWithin(file, top)
}

// isWithin reports whether file is dir, or is below it.
func isWithin(file, dir string) bool {
	return path.IsAbs(dir) && strings.HasPrefix(file+"/", path.Clean(dir)+"/")
}

// dataFiles returns the files on the container's mounts that a process writes to. Logs do not count, since any number of programs can
// append to one.
func (c *Container) dataFiles(p process.Process) []string {
	return slices.DeleteFunc(slices.Clone(p.Written), func(file string) bool {
		isLog := strings.HasSuffix(file, ".log") || strings.Contains(file, "/log/") || strings.Contains(file, "/logs/")
		return isLog || c.mountOf(file) == nil
	})
}

// Replica returns db.1. for a container of that replica, and "" for one outside services.
func Replica(s *container.Spec) string {
	labels := s.Config.Labels
	if !object.IsTaskContainer(s.Name, labels) {
		return ""
	}
	return strings.TrimSuffix(labels[object.LabelTaskName], labels[object.LabelTaskID])
}

func (c *Container) label(key string) string { return c.Spec.Config.Labels[key] }

func (c *Container) isReplica() bool { return Replica(c.Spec) != "" }

func (c *Container) isOneOff() bool { return c.label(api.LabelComposeOneOff) == "True" }

// project returns the container's stack or compose project, or "".
func (c *Container) project() string {
	return cmp.Or(c.label(api.LabelStack), c.label(api.LabelComposeProject))
}

// service returns the container's service in the cluster or in docker compose. It is "" for a container that a user has run by hand.
func (c *Container) service() string {
	switch {
	case c.isReplica():
		return c.label(object.LabelServiceName)
	case c.label(api.LabelComposeHash) != "" && !c.isOneOff():
		return c.project() + "/" + c.label(api.LabelComposeService)
	}
	return ""
}

func (c *Container) consents() bool {
	consents, _ := strconv.ParseBool(c.label(api.LabelSharedData))
	return consents
}

func sameProject(a, b *Container) bool { return a.project() != "" && a.project() == b.project() }

func sameCommandLine(a, b *Container) bool { return slices.Equal(a.Spec.Args(), b.Spec.Args()) }

// sameImage reports whether two containers have the same image, in any version.
func sameImage(a, b *Container) bool {
	return a.Spec.ImageID == b.Spec.ImageID || image.Repository(a.Spec.Config.Image) == image.Repository(b.Spec.Config.Image)
}
