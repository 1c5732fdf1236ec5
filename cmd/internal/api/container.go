package api

import (
	"io"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api/filters"
)

// Filters is the Engine API's filters parameter.
type Filters = filters.Set

// ListOptions are the parameters of GET /containers/json.
type ListOptions struct {
	All     bool
	Limit   int
	Size    bool
	Filters Filters
}

// LogsOptions are the parameters of GET /containers/{id}/logs. Times are Unix seconds with nanoseconds, or RFC 3339.
type LogsOptions struct {
	Stdout, Stderr, Follow, Timestamps, Details bool
	Since, Until, Tail                          string
}

// AttachOptions are the parameters of POST /containers/{id}/attach.
type AttachOptions struct {
	Stream, Stdin, Stdout, Stderr, Logs bool
	DetachKeys                          string
}

// Stream carries the standard streams of a container or an exec. Write goes to stdin, and CloseWrite closes only stdin.
// Read returns the output: raw with a TTY, multiplexed without.
type Stream interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// ExtractOptions are the parameters of PUT /containers/{id}/archive.
type ExtractOptions struct {
	NoOverwriteDirNonDir, CopyUIDGID bool
}

// CommitOptions are the parameters of POST /commit. Ref is empty for an untagged image; Config is nil unless sent.
type CommitOptions struct {
	Ref, Comment, Author string
	Pause                bool
	Changes              []string
	Config               *container.Config
}

// CreateOptions are the parameters of POST /containers/create that are not in its body.
type CreateOptions struct {
	// Platform is the os[/arch[/variant]] that the image must match, or empty for any.
	Platform string
	// FlatReadOnly leaves the submounts of a read-only bind writable, as before API 1.44.
	FlatReadOnly bool
	// HostCgroupns makes the host's cgroup namespace the default on cgroup v1, as before API 1.41.
	HostCgroupns bool
	// NetworkOrder lists the body's networks in the user's order. It is empty unless the client sent NetworkOrderHeader.
	NetworkOrder []string
	// ShownImage becomes Config.Image, unless it is empty. The container is made from the image in the request all the same.
	ShownImage string
}

// NetworkOrderHeader lists a new container's networks in the order of its interfaces, query-escaped and separated by
// commas. The body cannot carry the order, because it holds the networks in a JSON object.
const NetworkOrderHeader = "Minictl-Network-Order"

// WarningHeader carries one warning of a start or a volume's export, whose body has no place for it. Docker's clients ignore it.
const WarningHeader = "Minictl-Warning"
