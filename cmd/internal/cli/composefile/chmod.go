package composefile

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"

	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/cli/checkout"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// A volume keeps the owners and modes that it was filled with, since its services may have changed them. This file finds a later
// chmod or chown of a mounted path, and names the command that does the same in the volume.

// writableMount is a path of this client that a service mounts from a volume, for writing.
type writableMount struct {
	service, target string
	group           string // of the service's user, if the compose file has it
	local           string // absolute
	written         string // as the compose file has it
	subpath         string // in the volume; "." for all of it
}

// localAccess returns the owner and the mode of a path on this client.
func localAccess(path string) (_ manifest.FileAccess, exists bool) {
	info, err := os.Stat(path)
	if err != nil {
		return manifest.FileAccess{}, false
	}
	h, err := tarHeader(info, "")
	if err != nil {
		return manifest.FileAccess{}, false
	}
	return manifest.FileAccess{UID: h.Uid, GID: h.Gid, Mode: fs.FileMode(h.Mode).Perm()}, true
}

// mountedAccess returns manifest.Manifest.Access for a new volume.
func (o origin) mountedAccess() map[string]manifest.FileAccess {
	filled := map[string]manifest.FileAccess{}
	for _, m := range o.mounts {
		access, exists := localAccess(m.local)
		if !exists {
			access = manifest.FileAccess{Mode: 0o755} // the volume gets a directory of root's
		}
		filled[m.subpath] = access
	}
	return filled
}

// accessChange is a chmod or a chown that the user has made to a mounted path.
type accessChange struct {
	writableMount
	local, filled    manifest.FileAccess
	isChmod, isChown bool
	isRecorded       bool // the volume has a record of how the path was when it was filled
}

// accessChanges returns the changes since a volume was filled. It leaves out the differences that another checkout has by accident.
func (o origin) accessChanges(there mobyvolume.Volume) (changes []accessChange) {
	if !o.checkout.HasModes {
		return nil
	}
	filled := manifest.FromLabels(there.Labels).Access

	for _, m := range o.mounts {
		local, exists := localAccess(m.local)
		before, isRecorded := filled[m.subpath]
		if !exists || (!isRecorded && o.keepsAttributes) {
			continue
		}

		// Many systems let the group write to new files. That counts as a choice only if the service has that group.
		isAccident := checkout.Checkout{Umask: 0o002}.IsDefault(local.Mode) && strconv.Itoa(local.GID) != m.group
		hasChosenMode := !o.checkout.IsDefault(local.Mode) && !isAccident
		hasChosenUser := !o.checkout.Owns(local.UID) && local.UID != before.UID
		hasChosenGroup := hasChosenMode && local.UID == before.UID && local.GID != before.GID
		change := accessChange{writableMount: m, local: local, filled: before, isRecorded: isRecorded}
		change.isChmod = hasChosenMode && local.Mode != before.Mode
		change.isChown = !o.checkout.IsDesktop && (hasChosenUser || hasChosenGroup)
		if change.isChmod || change.isChown {
			changes = append(changes, change)
		}
	}
	return changes
}

// HasAccessChanges reports whether the user has run chmod or chown on a mounted path since it filled a host's volume.
func (v Volume) HasAccessChanges(there mobyvolume.Volume) bool {
	return v.source != nil && len(v.source.accessChanges(there)) > 0
}

// reportAccessChanges refuses each chmod and chown that a host's volume lacks. It only warns if a container has set an owner or a mode
// of its own there, or may have: the container might undo the command, and no deploy would pass again.
func (a *Application) reportAccessChanges(v Volume, instance VolumeInstance) {
	for _, change := range v.source.accessChanges(instance.Volume) {
		report := func(isAsFilled bool, program, argument string) {
			add := a.AddUnapplied
			if isAsFilled {
				add = a.refuse
			}
			add("the %s of %s does not arrive, because its volume keeps its owners and modes. To do the same there:\n"+
				"  minictl compose run --rm --no-deps -u 0 --entrypoint %[1]s %[3]s %[4]s %[5]s",
				program, change.written, change.service, argument, shellword.Quote(change.target))
		}

		local := change.local
		current, isKnown := value(instance.Files).Access[change.subpath] // the volume may lack the path
		if !isKnown && !change.isRecorded {
			continue // nothing shows that the path differs from the volume, or ever has
		}
		canCompare := isKnown && change.isRecorded
		if change.isChmod && (!isKnown || current.Mode != local.Mode) {
			report(canCompare && current.Mode == change.filled.Mode, "chmod", fmt.Sprintf("%o", local.Mode))
		}
		if change.isChown && (!isKnown || current.UID != local.UID || current.GID != local.GID) {
			hasFirstOwner := canCompare && current.UID == change.filled.UID && current.GID == change.filled.GID
			report(hasFirstOwner, "chown", fmt.Sprintf("%d:%d", local.UID, local.GID))
		}
	}
}

// addWritableMount records the first service that can write to a path of the volume for top.
func (f *folder) addWritableMount(top string, m writableMount) {
	m.written = f.written(m.local)
	if !slices.ContainsFunc(f.writable[top], func(other writableMount) bool { return other.subpath == m.subpath }) {
		f.writable[top] = append(f.writable[top], m)
	}
}
