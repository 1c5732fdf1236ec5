package server

import (
	"context"
	"io"
	"net"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ContainerBackend is what the container routes need. ref is a name, an ID or an unambiguous prefix of one.
type ContainerBackend interface {
	ContainerCreate(ctx context.Context, name string, o api.CreateOptions, req container.CreateRequest) (container.CreateResponse, error)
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

// NetworkBackend is what the network routes need.
type NetworkBackend interface {
	NetworkList(ctx context.Context, f api.Filters) ([]network.Summary, error)
	NetworkInspect(ctx context.Context, ref, scope string, verbose bool) (api.NetworkInspect, error)
	NetworkCreate(ctx context.Context, req network.CreateRequest) (network.CreateResponse, error)
	NetworkUpdate(ctx context.Context, ref string, req api.NetworkUpdateRequest) (api.NetworkUpdateResponse, error)
	NetworkRemove(ctx context.Context, ref string) error
	NetworkConnect(ctx context.Context, ref string, req network.ConnectRequest) error
	NetworkDisconnect(ctx context.Context, ref string, req network.DisconnectRequest) error
	NetworkPrune(ctx context.Context, f api.Filters) (network.PruneReport, error)
}

// VolumeBackend is what the volume routes need. Volumes are found by their whole name only.
type VolumeBackend interface {
	VolumeList(ctx context.Context, f api.Filters) ([]volume.Volume, error)
	VolumeInspect(ctx context.Context, name string) (volume.Volume, error)
	// VolumeCreate returns the existing volume if one has that name.
	VolumeCreate(ctx context.Context, req volume.CreateRequest) (volume.Volume, error)
	VolumeRemove(ctx context.Context, name string, force bool) error
	VolumePrune(ctx context.Context, f api.Filters) (volume.PruneReport, error)
	// VolumeUsage lists all volumes with their disk usage.
	VolumeUsage(ctx context.Context) ([]volume.Volume, error)
}

// ImageBackend is what the image routes need.
type ImageBackend interface {
	ImageList(ctx context.Context, all bool, f api.Filters) ([]image.Summary, error)
	// ImageShares returns, by image ID, how many bytes each image shares with others.
	ImageShares(ctx context.Context) (map[string]int64, error)
	// LayersSize returns the disk usage of all images, in bytes.
	LayersSize(ctx context.Context) (int64, error)
	ImageWithParent(ctx context.Context, ref string) (info image.InspectResponse, parent string, err error)
	ImageHistory(ctx context.Context, ref string) ([]image.HistoryResponseItem, error)
	// ImagePull, ImageLoad and ImageImport write progress as they go; the API turns it into NDJSON.
	ImagePull(ctx context.Context, ref, platform, registryAuth string, p api.Progress) error
	ImageLoad(ctx context.Context, r io.Reader, platform string, p api.Progress) error
	// ImageFetch opens a URL for ImageImport.
	ImageFetch(ctx context.Context, url string, p api.Progress) (io.ReadCloser, error)
	ImageImport(ctx context.Context, r io.Reader, ref string, changes []string, message, platform string, p api.Progress) error
	ImageTag(ctx context.Context, ref, target string) error
	ImageRemove(ctx context.Context, ref string, force, prune bool) ([]image.DeleteResponse, error)
	ImagesPrune(ctx context.Context, f api.Filters) (image.PruneReport, error)
}

// SystemBackend is what the system routes need.
type SystemBackend interface {
	Info(ctx context.Context) (system.Info, error)
	Version(ctx context.Context) (system.VersionResponse, error)
	// SwarmState returns the Swarm header of /_ping: inactive, active/worker or active/manager.
	SwarmState(ctx context.Context) string
	// Events sends the past events from since, if set, and then live events until ctx ends.
	Events(ctx context.Context, since, until string, f api.Filters) (<-chan events.Message, error)
}

// OverviewBackend reports on all hosts at once.
type OverviewBackend interface {
	// Judge returns a one-line summary of the cluster's health, and the problems behind it.
	Judge(ctx context.Context) (verdict string, findings []api.Finding)
	// Everywhere returns the containers of all hosts.
	Everywhere(ctx context.Context) []api.ClusterContainer
	// Elsewhere names the other hosts that have a container of that name or ID.
	Elsewhere(ctx context.Context, ref string) []string
	// VolumeElsewhere names the other hosts that have a volume of that name.
	VolumeElsewhere(ctx context.Context, name string) []string
}

// ClusterBackend is what /cluster, /swarm and /nodes need.
type ClusterBackend interface {
	ClusterInit(ctx context.Context, req api.ClusterInitRequest) (api.ClusterInitResponse, error)
	ClusterJoin(ctx context.Context, req api.ClusterJoinRequest) (api.ClusterJoinResponse, error)
	ClusterLeave(ctx context.Context, force bool) error
	ClusterToken(ctx context.Context, role swarm.NodeRole, rotate bool) (api.ClusterToken, error)
	JoinTokens(ctx context.Context) (swarm.JoinTokens, error)
	ClusterStatus(ctx context.Context) (api.ClusterStatus, error)
	// ClusterRecover makes this host the leader after quorum was lost. With dryRun it only describes the effects.
	ClusterRecover(ctx context.Context, dryRun bool) (api.ClusterRecoverResponse, error)
	// ClusterRejoin abandons this partition of a cluster that was recovered in two places.
	ClusterRejoin(ctx context.Context, req api.ClusterRejoinRequest) error
	ClusterRejoinPlan(ctx context.Context, req api.ClusterRejoinRequest) (api.ClusterRejoinPlan, error)
	ClusterDismissDropped(ctx context.Context) error
	ClusterAdvertise(ctx context.Context, req api.ClusterAdvertiseRequest) (api.ClusterAdvertiseResponse, error)
	// ClusterAccept lets a member of a restored backup, by name or ID, come back.
	ClusterAccept(ctx context.Context, node string) error
	ClusterClaim(ctx context.Context) error
	// ClusterFind contacts a member, given by name or ID, at its new address.
	ClusterFind(ctx context.Context, node, addr string) (api.ClusterFindResponse, error)
	// ClusterBackup writes the cluster's state, including private keys. It writes nothing if it fails.
	ClusterBackup(ctx context.Context, w io.Writer) error
	// ClusterRestore gives this host, which must be alone, the state and identity in the backup.
	ClusterRestore(ctx context.Context, req api.ClusterRestoreRequest, backup io.Reader) (api.ClusterRestoreResponse, error)
	// ClusterRotateCA starts replacing the certificate authority. With finish it completes the rotation without waiting
	// for lagging hosts.
	ClusterRotateCA(ctx context.Context, finish bool) error
	ClusterRotation(ctx context.Context) (api.ClusterRotation, error)
	// ClusterUpdate returns once the change is stored. The hosts follow in the background.
	ClusterUpdate(ctx context.Context, req api.ClusterUpdateRequest) error
	ClusterUpdateProgress(ctx context.Context) (api.ClusterUpdateProgress, error)
	// SwarmUpdate replaces the cluster's settings if version is still current, or is 0.
	SwarmUpdate(ctx context.Context, version uint64, spec swarm.Spec) error
	// ClusterRole promotes or demotes a node. Unlike NodeUpdate, it also demotes a trusted worker.
	ClusterRole(ctx context.Context, req api.ClusterRoleRequest) (api.ClusterRoleResponse, error)
	// Managers names the hosts that take commands for the cluster, the live ones first.
	Managers() []string
	NodeList(ctx context.Context, f api.Filters) ([]swarm.Node, error)
	NodeInspect(ctx context.Context, ref string) (swarm.Node, error)
	NodeRemove(ctx context.Context, ref string, force bool) error
	// NodeUpdate replaces a node's spec if version is still current.
	NodeUpdate(ctx context.Context, ref string, version uint64, spec swarm.NodeSpec) error
}
