package api

import (
	"encoding/json"
	"io/fs"
	"maps"

	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
)

// ProjectVolume is what minictl records of a volume that stands for a path of a project. It is stored in the volume's labels, because
// those go with moves, copies and backups. A volume of an earlier release may lack any field.
type ProjectVolume struct {
	// Filling says what the path held when it filled the volume.
	Filling *filetree.Filling
	// Access has the owner and mode that each path with a writable mount had on the client at that time, by its path in the volume.
	Access map[string]FileAccess
	// IsUnowned is set if that client was a Mac or Windows, whose owners mean nothing to a container. The files belong to root until a
	// container of another user mounts the volume.
	IsUnowned bool

	// Deployed is the digest of the filetree.Tree that deploys have put into the volume. The first update sets Original to the one before.
	Deployed, Original digest.Digest
	// RestoreID names the restore or import that has brought the files. These stay until a release asks for the same files, or has
	// that ID in ProjectArchive.ReplacesRestores.
	RestoreID string
}

// FileAccess is a file's owner and permissions.
type FileAccess struct {
	UID, GID int
	Mode     fs.FileMode
}

const (
	labelFilling       = "io.minictl.deploy.filling"
	labelFilledAccess  = "io.minictl.deploy.files.access"
	labelUnowned       = "io.minictl.deploy.files.unowned"
	labelDeployedFiles = "io.minictl.deploy.files"
	labelOriginalFiles = "io.minictl.deploy.files.original"
	labelRestore       = "io.minictl.deploy.files.restore"
)

// ProjectVolumeOf reads a volume's labels. It returns the zero value for any other volume.
func ProjectVolumeOf(labels map[string]string) ProjectVolume {
	v := ProjectVolume{
		IsUnowned: labels[labelUnowned] != "",
		Deployed:  digest.Digest(labels[labelDeployedFiles]),
		Original:  digest.Digest(labels[labelOriginalFiles]),
		RestoreID: labels[labelRestore],
	}
	// A damaged label counts as missing.
	_ = json.Unmarshal([]byte(labels[labelFilling]), &v.Filling)
	_ = json.Unmarshal([]byte(labels[labelFilledAccess]), &v.Access)
	return v
}

// Labels returns a copy of a volume's labels, with v in place of what they have recorded.
func (v ProjectVolume) Labels(present map[string]string) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, present)
	set := func(key, value string, isSet bool) {
		delete(labels, key)
		if isSet {
			labels[key] = value
		}
	}

	filling, _ := json.Marshal(v.Filling) // both hold only strings and numbers
	access, _ := json.Marshal(v.Access)
	set(labelFilling, string(filling), v.Filling != nil)
	set(labelFilledAccess, string(access), v.Access != nil)
	set(labelUnowned, "true", v.IsUnowned)
	set(labelDeployedFiles, v.Deployed.String(), v.Deployed != "")
	set(labelOriginalFiles, v.Original.String(), v.Original != "")
	set(labelRestore, v.RestoreID, v.RestoreID != "")
	return labels
}
