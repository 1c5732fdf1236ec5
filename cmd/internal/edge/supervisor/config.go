package supervisor

import (
	"context"
	"io"
	"log/slog"
	"os"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/portmap"
)

// Config holds the settings and dependencies of a [Supervisor], which runs this host's reverse proxy.
type Config struct {
	Log      *slog.Logger
	DataRoot string // the daemon's data directory, which survives a reboot
	ExecRoot string // the daemon's runtime directory, which a reboot empties

	// Store is this host's copy of the cluster's state. It must not appear empty while the host rejoins the cluster.
	Store store.Store
	// Settled is closed once Store has today's form, and an upgrade can no longer go back. Until then, a running proxy is left
	// as it is, and none is started. Nil means at once.
	Settled <-chan struct{}
	// Self returns this host's record in the cluster.
	Self func() cluster.Node
	// Removed reports whether the cluster has removed this host.
	Removed func() bool
	// Unseal decrypts a private key from the store. It uses ctx only if it has to ask other hosts.
	Unseal func(ctx context.Context, sealed []byte) ([]byte, error)
	// EndpointRecords returns the endpoints on the edge network, the overlay that connects proxies and replicas.
	// This host's endpoints include the changes that it has not published yet.
	EndpointRecords func(networkID string) []cluster.Owned

	Program    Program
	Containers Containers
	Images     Images
	Allocator  Allocator

	// RestartingPublisher returns the name of a container that publishes the TCP port and is waiting to be restarted,
	// or "" if there is none.
	RestartingPublisher func(port uint16) string
	// IsRestarting reports whether `docker restart` is in progress for a container.
	IsRestarting func(id string) bool
	// OnPortsChanged is called with the proxy's ports when they are acquired, and with nil when they are released.
	OnPortsChanged func(ports []uint16)
	// BlockedPorts returns, for each of the proxy's ports that the host's firewall blocks, a message that says how
	// the port is blocked and which command opens it.
	BlockedPorts func(ctx context.Context) map[uint16]string
}

// Program describes the proxy executable that is embedded in the daemon.
type Program struct {
	Path string // of the executable, inside the proxy's image
	User int    // the user and group ID that the proxy runs as

	// Version returns the tag for the proxy's image.
	Version func() (string, error)
	// WriteRootFS writes the image's root file system as a tar archive.
	WriteRootFS func(tar io.Writer) error
}

// Containers is the part of the container engine that the supervisor uses.
type Containers interface {
	ContainerCreate(ctx context.Context, name string, o api.CreateOptions, req container.CreateRequest) (container.CreateResponse, error)
	ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error)
	ContainerStart(ctx context.Context, ref string) (warnings []string, err error)
	ContainerStop(ctx context.Context, ref string, signal string, timeout *int) error
	// ContainerEnd reports whether a container was told to stop, and whether its host went down while it ran.
	ContainerEnd(id string) (stopped, interrupted bool)
	ContainerRemove(ctx context.Context, ref string, force, volumes bool) error
	FollowEvents(ctx context.Context, f api.Filters) <-chan events.Message
}

// Images is the part of this host's image store that the supervisor uses.
type Images interface {
	ImageInspect(ctx context.Context, ref string) (image.InspectResponse, error)
	ImageImport(ctx context.Context, r io.Reader, ref string, changes []string, message, platform string, p api.Progress) error
	ImageRemove(ctx context.Context, ref string, force, prune bool) ([]image.DeleteResponse, error)
}

// Allocator reserves host ports and owns their sockets. [portmap.Allocator] implements it.
type Allocator interface {
	Reserve(ctx context.Context, owner string, reqs []portmap.Request) ([]netdriver.PortMapping, error)
	Adopt(owner string, port uint16, f *os.File) error
	Listen(owner string, port uint16) ([]*os.File, error)
	Refuse(owner string, port uint16) error
	Release(owner string)
}
