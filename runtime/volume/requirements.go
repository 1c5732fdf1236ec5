package volume

import (
	"fmt"
	"path"

	"github.com/containerd/errdefs"
)

// MountRequirements are the conditions that the storage of a service's replica must meet before its container starts.
// Other containers have the zero value.
type MountRequirements struct {
	// Identities maps a volume's name to the ID of the data that the cluster has recorded as the replica's. Several
	// hosts can have unrelated volumes of one name, and the replica must not start on another one.
	Identities map[string]string
	// Overlaps is set if the container may run beside an earlier container of the same replica.
	Overlaps bool
	// UnlessDatabase cancels Overlaps if the earlier container runs a database.
	UnlessDatabase bool
	// Leaving reports whether a writer to the same storage is about to stop. The replica then waits for its exit.
	Leaving func(Writer) bool
}

// Writer is a running container with one of its writable mounts.
type Writer struct {
	ID, Name string
	Labels   map[string]string
	Source   string // the volume's name, or the path on the host
}

// BusyKind says why a writer keeps a container from starting.
type BusyKind int

// The kinds of BusyError.
const (
	Predecessor  BusyKind = iota // the container takes the writer's place
	SecondServer                 // both would run the same server, such as PostgreSQL, on the same files
	Undecided                    // the writer has only just started, and will soon show which files it uses
	Database                     // the writer is the predecessor, and seems to run a database
)

// BusyError refuses a start for as long as another container writes to the same storage.
type BusyError struct {
	Writer
	Kind BusyKind
	Why  string // the last clause of the message; see Error
}

func (e *BusyError) Error() string {
	return fmt.Sprintf("container %s still writes to %s, and %s", e.Name, Describe(e.Source), e.Why)
}

// Describe returns the source of a mount as a message has it: a path, or "volume NAME".
func Describe(source string) string {
	if path.IsAbs(source) {
		return source
	}
	return "volume " + source
}

// Unwrap gives the error its class.
func (e *BusyError) Unwrap() error { return errdefs.ErrConflict }
