package image

import (
	"strings"
	"time"
)

// Build holds the options of docker build, without the context.
type Build struct {
	// Tags are the new image's names, normalized; none leaves it dangling.
	Tags []string
	// Dockerfile is its path inside the context; empty is Dockerfile.
	Dockerfile string
	// Target is the stage to stop at; empty is the last.
	Target string
	// Remote is a git repository or an archive's URL that the builder fetches as the context; empty: the context is sent.
	Remote string
	// Args are the build arguments that have a value.
	Args map[string]string
	// Labels are put on the image.
	Labels map[string]string
	// NoCache runs every step again.
	NoCache bool
	// Pull fetches base images from their registries even if they are present locally.
	Pull bool
	// Bases pin tags to local images for this build, as NAME:TAG@DIGEST. Only an external BuildKit uses the field.
	Bases []string
	// Platform is os/arch[/variant]; empty is the builder's own.
	Platform string
	// Network is the network mode of RUN steps: host, none, or empty for the builder's default.
	Network string
	// ExtraHosts are name:address, for the /etc/hosts of RUN steps.
	ExtraHosts []string
	// ShmSize is that of /dev/shm in RUN steps, in bytes; 0 is the builder's default.
	ShmSize int64
	// Ulimits are name=soft:hard, for RUN steps.
	Ulimits []string
	// CacheFrom are images to use as cache sources.
	CacheFrom []string
	// Auth holds the credentials of registries by their address.
	Auth map[string]Auth
	// Session is the ID of a BuildKit session that the client has opened, or empty.
	Session string
	// ContextInSession says that the builder reads the context and the Dockerfile through Session.
	ContextInSession bool
	// Trace, if set, gets the progress in place of text. Each call passes one BuildKit StatusResponse, as protobuf.
	Trace func(status []byte)
}

// StepError is the failure of a process that a build has run.
type StepError struct {
	Message  string
	ExitCode int
}

// Error implements error.
func (e *StepError) Error() string { return e.Message }

// CachePrune selects what to delete from the build cache. Sizes are bytes, and 0 is no limit.
type CachePrune struct {
	All     bool          // also BuildKit's internal records
	Filters []string      // in containerd's syntax; a record must match all
	Unused  time.Duration // spares what was used more recently
	// Deleting stops when the cache has shrunk to Reserved, or once the cache is within MaxUsed and the disk has
	// MinFree bytes free.
	Reserved, MaxUsed, MinFree int64
}

// Spares reports whether a filter or a limit keeps some of the cache.
func (p CachePrune) Spares() bool {
	return len(p.Filters) > 0 || p.Unused > 0 || p.Reserved > 0 || p.MaxUsed > 0 || p.MinFree > 0
}

// IsNoSpace reports whether a pull or a build has failed on a full disk. Only the text remains of containerd's and BuildKit's errors.
func IsNoSpace(err error) bool {
	return err != nil && strings.Contains(err.Error(), "no space left on device")
}

// NoMatchingManifest begins the error of a pull whose index lacks the wanted platform. The words are docker's.
const NoMatchingManifest = "no matching manifest"

// LacksPlatform reports whether a pull has failed in that way. Docker's progress stream has only the text of the error.
func LacksPlatform(err error) bool {
	return err != nil && strings.Contains(err.Error(), NoMatchingManifest)
}
