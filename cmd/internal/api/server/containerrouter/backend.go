package containerrouter

import (
	"context"
	"io"
	"net"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Backend is what the container routes need. ref is a name, an ID or an unambiguous prefix of one.
type Backend interface {
	ContainerCreate(
		ctx context.Context, name string, opts api.CreateOptions, req container.CreateRequest,
	) (container.CreateResponse, error)
	ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error)
	ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error)
	// ContainerMAC returns the MAC address that was requested on the container's first network, or nil.
	ContainerMAC(id string) network.HardwareAddr
	// ContainerOnStandby reports whether a proxy that reads the container's labels is to send it no requests.
	ContainerOnStandby(id string) bool
	// ContainerStart returns warnings for the user, or an errdefs.ErrNotModified if the container is already running.
	ContainerStart(ctx context.Context, ref string) ([]string, error)
	ContainerStop(ctx context.Context, ref string, signal string, timeout *int) error
	ContainerRestart(ctx context.Context, ref string, signal string, timeout *int) error
	ContainerKill(ctx context.Context, ref string, signal string) error
	ContainerRemove(ctx context.Context, ref string, force, volumes bool) error
	ContainersPrune(ctx context.Context, f api.Filters) (container.PruneReport, error)
	// LogUsage lists the logs that are not empty, the largest first.
	LogUsage(ctx context.Context) []api.LogUsage
	ContainerRename(ctx context.Context, ref, name string) error
	// ContainerUnlink removes the legacy link with a name such as web/db.
	ContainerUnlink(ctx context.Context, name string) error
	// ContainerWait registers the wait before it returns; the channel gets exactly one answer.
	ContainerWait(ctx context.Context, ref string, condition container.WaitCondition) (<-chan container.WaitResponse, error)
	ContainerPause(ctx context.Context, ref string) error
	ContainerUnpause(ctx context.Context, ref string) error
	// ContainerTop lists processes; args are ps's.
	ContainerTop(ctx context.Context, ref, args string) (container.TopResponse, error)
	// ContainerStats calls send with one sample, or with one a second until ctx ends or send fails.
	ContainerStats(ctx context.Context, ref string, stream, oneShot bool, send func(container.StatsResponse) error) error
	ContainerUpdate(ctx context.Context, ref string, u container.UpdateConfig) (container.UpdateResponse, error)
	ContainerResize(ctx context.Context, ref string, height, width uint32) error
	ContainerLogs(ctx context.Context, ref string, opts api.LogsOptions, w io.Writer) error
	// ContainerTTY reports whether the container has a terminal, so that its output is one raw stream.
	ContainerTTY(ctx context.Context, ref string) (bool, error)
	// ContainerAttach returns once the stream is registered. A container attached before it starts loses no output. The
	// output is already framed as the Engine API requires.
	ContainerAttach(ctx context.Context, ref string, opts api.AttachOptions) (api.Stream, error)
}

// ExecBackend is what the exec routes need.
type ExecBackend interface {
	ExecCreate(ctx context.Context, ref string, req container.ExecCreateRequest) (string, error)
	// ExecStart starts the process. With req.Detach it returns a nil Stream once the process runs.
	ExecStart(ctx context.Context, id string, req container.ExecStartRequest) (api.Stream, error)
	ExecInspect(ctx context.Context, id string) (container.ExecInspectResponse, error)
	ExecResize(ctx context.Context, id string, height, width uint32) error
	// ContainerDial connects to a port as a process in the container would.
	ContainerDial(ctx context.Context, ref string, port uint16) (*net.TCPConn, error)
}

// FileBackend is what the routes about a container's files need.
type FileBackend interface {
	ContainerStatPath(ctx context.Context, ref, path string) (container.PathStat, error)
	// ContainerArchive calls begin once it has found path, and writes a tar archive to the writer that begin returns.
	ContainerArchive(ctx context.Context, ref, path string, begin func(container.PathStat) io.Writer) error
	ContainerExtract(ctx context.Context, ref, path string, opts api.ExtractOptions, r io.Reader) error
	ContainerExport(ctx context.Context, ref string, w io.Writer) error
	ContainerChanges(ctx context.Context, ref string) ([]container.FilesystemChange, error)
	// ContainerReplaced returns the sources of binds that have been replaced on the host since the container started.
	ContainerReplaced(ctx context.Context, ref string, onlyRemoved bool) ([]string, error)
	// ContainerCommit returns the new image's ID.
	ContainerCommit(ctx context.Context, ref string, opts api.CommitOptions) (string, error)
}
