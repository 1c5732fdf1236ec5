package container

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
)

// Mount is one bind or volume of a container, as create resolved it from the flags, the image and other containers.
type Mount struct {
	Type     mount.Type `json:"type"`             // bind or volume
	Name     string     `json:"name,omitempty"`   // of the volume
	Source   string     `json:"source,omitempty"` // of the bind: a path on the host
	Target   string     `json:"target"`           // cleaned, absolute
	ReadOnly bool       `json:"readOnly,omitempty"`
	// Propagation is a bind's propagation mode, such as rprivate.
	Propagation string `json:"propagation,omitempty"`
	Mode        string `json:"mode,omitempty"` // -v's options as inspect shows them
	// NonRecursive binds the source without its submounts.
	NonRecursive bool `json:"nonRecursive,omitempty"`
	// ReadOnlyBelow controls whether ReadOnly applies to submounts.
	ReadOnlyBelow ReadOnlyBelow `json:"readOnlyBelow,omitempty"`
	// Create makes a missing source a directory, as docker does for -v but not for --mount.
	Create bool `json:"create,omitempty"`
	NoCopy bool `json:"noCopy,omitempty"` // do not populate an empty volume from the image
	// Subpath is the file or directory of the volume that is mounted in place of all of it.
	Subpath string `json:"subpath,omitempty"`
	// CreateSubpath is Create for a Subpath, in a volume that takes the place of a bind mount.
	CreateSubpath bool `json:"createSubpath,omitempty"`
	// Anonymous marks a volume with a generated name. Removing its last container with --volumes removes it.
	Anonymous bool `json:"anonymous,omitempty"`

	// Labels and Options apply if the volume has to be created.
	Labels  map[string]string `json:"labels,omitempty"`
	Options map[string]string `json:"options,omitempty"`
}

// Mounts parses -v and --mount. Anonymous volumes are not named yet.
//
// dirs are the daemon's directories. A bind that overlaps them defaults to rslave, because a private copy would keep
// the file systems of removed containers mounted.
func Mounts(h *container.HostConfig, dirs ...string) ([]Mount, error) {
	var out []Mount
	for _, v := range h.Binds {
		m, err := parseVolume(v)
		if err != nil {
			return nil, err
		}
		out = append(out, m)
	}

	for _, m := range h.Mounts {
		if m.Type == mount.TypeBind || m.Type == mount.TypeVolume {
			out = append(out, fromMount(m))
		}
	}

	seen := tmpfsTargets(h)
	for i := range out {
		m := &out[i]
		if err := m.check(seen); err != nil {
			return nil, err
		}
		if m.Type == mount.TypeBind && m.Propagation == "" {
			m.Propagation = "rprivate"
			if m.Overlaps(dirs...) {
				m.Propagation = "rslave"
			}
		}
	}
	return out, nil
}

// Overlaps reports whether a bind's source contains one of dirs, or lies inside one.
func (m *Mount) Overlaps(dirs ...string) bool {
	source := path.Clean(m.Source)
	return slices.ContainsFunc(dirs, func(dir string) bool { return within(dir, source) || within(source, dir) })
}

// CheckDataRoot refuses a bind from the daemon's data directory, unless the host's unmounts propagate into the bind.
func (m *Mount) CheckDataRoot(root string) error {
	if m.Type != mount.TypeBind || !within(path.Clean(m.Source), root) || m.Propagation == "rslave" || m.Propagation == "rshared" {
		return nil
	}
	return invalidf(`invalid mount config: must use either propagation mode "rslave" or "rshared" when mount source is within `+
		"the daemon root: %s is bound %s", m.Source, m.Propagation)
}

func within(inner, outer string) bool {
	return inner == outer || strings.HasPrefix(inner, strings.TrimSuffix(outer, "/")+"/")
}

// tmpfsTargets returns the container's tmpfs mount points.
func tmpfsTargets(h *container.HostConfig) map[string]bool {
	out := map[string]bool{}
	for t := range h.Tmpfs {
		out[path.Clean(t)] = true
	}
	for _, m := range h.Mounts {
		if m.Type == mount.TypeTmpfs {
			out[path.Clean(m.Target)] = true
		}
	}
	return out
}

// check validates the mount, cleans its target and adds the target to seen.
func (m *Mount) check(seen map[string]bool) error {
	switch {
	case m.Type == mount.TypeBind && !path.IsAbs(m.Source):
		return fmt.Errorf("invalid mount config for type \"bind\": invalid mount path: '%s' mount path must be absolute: %w",
			m.Source, errdefs.ErrInvalidArgument)
	case !path.IsAbs(m.Target):
		return fmt.Errorf("invalid mount config for type %q: invalid mount path: '%s' mount path must be absolute: %w",
			m.Type, m.Target, errdefs.ErrInvalidArgument)
	case path.Clean(m.Target) == "/":
		return fmt.Errorf("invalid volume specification: destination can't be '/': %w", errdefs.ErrInvalidArgument)
	case seen[path.Clean(m.Target)]:
		return fmt.Errorf("Duplicate mount point: %s: %w", path.Clean(m.Target), errdefs.ErrInvalidArgument)
	}
	m.Target = path.Clean(m.Target)
	seen[m.Target] = true
	return nil
}

// fromMount reads --mount's form.
func fromMount(w mount.Mount) Mount {
	m := Mount{Type: w.Type, Target: w.Target, ReadOnly: w.ReadOnly}
	if w.Type == mount.TypeBind {
		m.Source = w.Source
		if o := w.BindOptions; o != nil {
			m.Create, m.Propagation, m.NonRecursive = o.CreateMountpoint, string(o.Propagation), o.NonRecursive
			switch {
			case o.ReadOnlyNonRecursive:
				m.ReadOnlyBelow = ReadOnlyNever
			case o.ReadOnlyForceRecursive:
				m.ReadOnlyBelow = ReadOnlyForced
			}
		}
		return m
	}

	m.Name, m.Mode, m.Anonymous = w.Source, volumeMode, w.Source == ""
	if o := w.VolumeOptions; o != nil {
		m.NoCopy, m.Subpath, m.Labels = o.NoCopy || o.Subpath != "", o.Subpath, o.Labels
		m.CreateSubpath = o.Labels[CreateSubpathLabel] != ""
		if _, isTakenOver := o.Labels[AnonymousLabel]; isTakenOver {
			m.Anonymous = true
		}
		if o.DriverConfig != nil {
			m.Options = o.DriverConfig.Options
		}
	}
	return m
}

// FlattenReadOnly leaves the submounts of read-only binds writable by default, as docker's API did before version 1.44.
func FlattenReadOnly(mounts []Mount) {
	for i := range mounts {
		if m := &mounts[i]; m.Type == mount.TypeBind && m.ReadOnly && m.ReadOnlyBelow == "" {
			m.ReadOnlyBelow = ReadOnlyNever
		}
	}
}

// AnonymousLabel is docker's label on a volume with a generated name. On a mount that has such a name, it says that the container takes
// the volume over as its own.
const AnonymousLabel = "com.docker.volume.anonymous"

// volumeMode is what docker shows as the mode of a volume for which none was given.
const volumeMode = "z"

// parseVolume parses -v: TARGET for an anonymous volume, or SOURCE:TARGET[:OPTIONS]. A SOURCE with a leading slash is a
// host path, any other a volume name.
func parseVolume(v string) (Mount, error) {
	f := strings.Split(v, ":")
	if len(f) == 1 && f[0] != "" {
		return Mount{Type: mount.TypeVolume, Target: f[0], Mode: volumeMode, Anonymous: true}, nil
	}
	if len(f) < 2 || len(f) > 3 || f[0] == "" || f[1] == "" {
		return Mount{}, fmt.Errorf("invalid volume specification: '%s': want [SOURCE:]TARGET[:OPTIONS]: %w", v, errdefs.ErrInvalidArgument)
	}

	m := Mount{Type: mount.TypeBind, Source: f[0], Target: f[1], Create: true}
	if !path.IsAbs(f[0]) {
		m = Mount{Type: mount.TypeVolume, Name: f[0], Target: f[1], Mode: volumeMode}
	}
	if len(f) == 2 || f[2] == "" {
		return m, nil
	}

	m.Mode = f[2]
	for o := range strings.SplitSeq(f[2], ",") {
		switch o {
		case "ro", "readonly":
			m.ReadOnly = true
		case "rw", "z", "Z", "cached", "consistent", "delegated":
			// rw is the default. The SELinux labels and the consistency hints for macOS are ignored.
		case "nocopy":
			if m.Type == mount.TypeBind {
				return Mount{}, fmt.Errorf("invalid mount config for type \"bind\": field VolumeOptions must not be specified: %w",
					errdefs.ErrInvalidArgument)
			}
			m.NoCopy = true
		case "rprivate", "private", "rshared", "shared", "rslave", "slave":
			if m.Type == mount.TypeVolume {
				return Mount{}, fmt.Errorf("invalid mount config for type \"volume\": field BindOptions must not be specified: %w",
					errdefs.ErrInvalidArgument)
			}
			m.Propagation = o
		default:
			return Mount{}, fmt.Errorf("invalid volume specification: '%s': invalid mode: %s: %w", v, o, errdefs.ErrInvalidArgument)
		}
	}
	return m, nil
}

// VolumesFrom reads one --volumes-from, CONTAINER[:ro|rw].
func VolumesFrom(v string) (ref string, readOnly bool, err error) {
	ref, mode, given := strings.Cut(v, ":")
	if ref == "" {
		return "", false, fmt.Errorf("invalid volumes-from specification: '%s': want CONTAINER[:ro|rw]: %w", v, errdefs.ErrInvalidArgument)
	}

	for o := range strings.SplitSeq(mode, ",") {
		switch o {
		case "ro":
			readOnly = true
		case "rw", "z", "Z":
		default:
			if given { // without a colon, the loop sees one empty option
				return "", false, fmt.Errorf("invalid mode for volumes-from: %s: %w", mode, errdefs.ErrInvalidArgument)
			}
		}
	}
	return ref, readOnly, nil
}

// Inherit returns another container's mounts for --volumes-from. Read-only mounts stay read-only, and volumes are not
// populated again.
func Inherit(from []Mount, readOnly bool) []Mount {
	out := slices.Clone(from)
	for i := range out {
		out[i].ReadOnly = out[i].ReadOnly || readOnly
		out[i].NoCopy = true
	}
	return out
}

// Overlay merges two lists of mounts. For equal targets the later mount wins.
func Overlay(under, over []Mount) []Mount {
	out := slices.Clone(under)
	for _, m := range over {
		out = slices.DeleteFunc(out, func(u Mount) bool { return u.Target == m.Target })
		out = append(out, m)
	}
	return out
}

// Anonymous returns the sorted anonymous volumes of -v TARGET and of the image, except for targets already in use.
func Anonymous(c *container.Config, h *container.HostConfig, have []Mount) ([]Mount, error) {
	taken := tmpfsTargets(h)
	for _, m := range have {
		taken[m.Target] = true
	}

	var out []Mount
	for _, t := range slices.Sorted(maps.Keys(c.Volumes)) {
		if path.IsAbs(t) && taken[path.Clean(t)] {
			continue // as in docker, the user's mount overrides the image's VOLUME
		}
		m := Mount{Type: mount.TypeVolume, Target: t, Anonymous: true}
		if err := m.check(taken); err != nil {
			return nil, err
		}
		out = append(out, m)
	}
	return out, nil
}
