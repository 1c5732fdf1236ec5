package volume

import (
	"fmt"
	"path"

	"github.com/containerd/errdefs"
)

// MountRequirements are what a replica asks of its storage at a start. Other containers have the zero value.
type MountRequirements struct {
	// Identities holds, by name, the identities of the volumes that the replica is bound to.
	Identities map[string]string
	// Overlaps is set if it may run beside an earlier container of the same replica.
	Overlaps bool
	// Leaving reports whether a writer to the same storage is on its way out, so that the replica waits for its end.
	Leaving func(Writer) bool
}

// Writer is a running container with one of its writable mounts.
type Writer struct {
	ID, Name string
	Labels   map[string]string
	Source   string // the volume's name, or the path on the host
}

// BusyError refuses a start for as long as a predecessor writes to the same storage.
type BusyError struct {
	Writer
	Why string // completes "and …"
}

func (e *BusyError) Error() string {
	what := e.Source
	if !path.IsAbs(what) {
		what = "volume " + what
	}
	return fmt.Sprintf("container %s still writes to %s, and %s", e.Name, what, e.Why)
}

// Unwrap gives the error its class.
func (e *BusyError) Unwrap() error { return errdefs.ErrConflict }
