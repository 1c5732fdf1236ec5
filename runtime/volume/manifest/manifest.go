// Package manifest defines what minictl records of a volume that stands for a path: a directory of a host, or a relative mount of a
// project. Clients use it too, so it runs on every system.
package manifest

import (
	"io/fs"
	"reflect"

	"github.com/opencontainers/go-digest"
)

// Manifest is part of a volume's record, and goes with its data into moves, copies and backups. Other volumes have the zero value. So
// has a relative mount's volume that no deploy has filled, such as one that has started empty after a loss.
type Manifest struct {
	// Bind is set if the volume takes the place of a bind mount, so that the directory can be copied. A restore on another host writes
	// to the same path. The other fields are for relative mounts.
	Bind Bind `json:"bind,omitempty"`

	// Filling says what the project's path held when it filled the volume.
	Filling *Filling `json:"filling,omitempty"`
	// Access has the owner and mode that each path with a writable mount had on the client at that time, by its path in the volume.
	Access map[string]FileAccess `json:"access,omitzero"`
	// IsUnowned is set if that client was a Mac or Windows, whose owners mean nothing to a container. The files belong to root until a
	// container of another user mounts the volume.
	IsUnowned bool `json:"unowned,omitempty"`

	// Deployed is the digest of the files that deploys have put into the volume. A path that was missing, or too large for a release,
	// leaves it empty until the first update. That update also sets Original, to the digest of the files before it.
	Deployed digest.Digest `json:"deployed,omitempty"`
	Original digest.Digest `json:"original,omitempty"`
	// RestoreID names the restore or import that has brought the files. These stay until a release asks for the same files, or names
	// that ID as one to replace.
	RestoreID string `json:"restore,omitempty"`
}

// IsZero reports whether nothing is recorded.
func (m Manifest) IsZero() bool { return reflect.ValueOf(m).IsZero() }

// Bind says what becomes of a bind mount's directory that is missing at its first use.
type Bind string

// The values of Bind.
const (
	BindCreate   Bind = "create"
	BindExisting Bind = "existing" // the container does not start
)

// Filling summarizes a path of any size.
type Filling struct {
	Depth int             // a part is a file or a directory this many levels below the path, or a file above those
	Parts map[string]Sums // by path
}

// Sums are hashes of some files. Quick takes the size and the time of a large one for its content, so that a deploy
// reads large files only if they were touched.
type Sums struct {
	Quick, Full string
	// Shared is Full without the files that other checkouts lack, such as those that git ignores. It is empty if there were none.
	Shared string `json:",omitempty"`
}

// FileAccess is a file's owner and permissions.
type FileAccess struct {
	UID, GID int
	Mode     fs.FileMode
}
