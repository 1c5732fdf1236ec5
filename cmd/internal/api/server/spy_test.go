package server

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	runtimeimage "github.com/minictl/minictl/runtime/image"
)

// spyBackend is every back end at once. It records each call, and returns zero values.
type spyBackend struct {
	swarmState string
	calls      []string
}

var errNoConnection = errors.New("the spy opens no connections")

// record notes a call with its arguments. The tests cancel each request beforehand, so only a detached context is live.
func (s *spyBackend) record(ctx context.Context, method string, args ...any) {
	if len(args) > 0 {
		text, _ := json.Marshal(args)
		method += string(text)
	}
	if ctx.Err() == nil {
		method += " detached"
	}
	s.calls = append(s.calls, method)
}

func (s *spyBackend) config() Config {
	return Config{
		Log:       slog.New(slog.DiscardHandler),
		Container: s, Exec: s, Network: s, Volume: s, Transfer: s, Image: s, Files: s, Registry: s, Build: s, System: s,
		Cluster: s, Remote: s, Service: s, Secret: s, Configs: s, Contents: s, Logs: s, Copies: s, Stacks: s, DeployImages: s,
		Edge: s, DNS: s, OneOff: s, Doctor: s, Overview: s, Alerts: s, Backups: s, Stats: s, Disk: s,
	}
}

func (s *spyBackend) SwarmState(context.Context) string      { return s.swarmState }
func (*spyBackend) Managers() []string                       { return []string{"host1"} }
func (*spyBackend) ContainerMAC(string) network.HardwareAddr { return nil }
func (*spyBackend) ContainerOnStandby(string) bool           { return false }

func (s *spyBackend) ContainerCreate(
	ctx context.Context, name string, o api.CreateOptions, req container.CreateRequest,
) (container.CreateResponse, error) {
	s.record(ctx, "ContainerCreate", name, o, req)
	return container.CreateResponse{}, nil
}

func (s *spyBackend) ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error) {
	s.record(ctx, "ContainerList", opts)
	return nil, nil
}

func (s *spyBackend) ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error) {
	s.record(ctx, "ContainerInspect", ref, size)
	return container.InspectResponse{}, nil
}

func (s *spyBackend) ContainerStart(ctx context.Context, ref string) ([]string, error) {
	s.record(ctx, "ContainerStart", ref)
	return nil, nil
}

func (s *spyBackend) ContainerStop(ctx context.Context, ref string, signal string, timeout *int) error {
	s.record(ctx, "ContainerStop", ref, signal, timeout)
	return nil
}

func (s *spyBackend) ContainerRestart(ctx context.Context, ref string, signal string, timeout *int) error {
	s.record(ctx, "ContainerRestart", ref, signal, timeout)
	return nil
}

func (s *spyBackend) ContainerKill(ctx context.Context, ref string, signal string) error {
	s.record(ctx, "ContainerKill", ref, signal)
	return nil
}

func (s *spyBackend) ContainerRemove(ctx context.Context, ref string, force, volumes bool) error {
	s.record(ctx, "ContainerRemove", ref, force, volumes)
	return nil
}

func (s *spyBackend) DataUsage(ctx context.Context) []api.DataUsage {
	s.record(ctx, "DataUsage")
	return nil
}

func (s *spyBackend) ReclaimSpace(ctx context.Context) api.ReclaimedSpace {
	s.record(ctx, "ReclaimSpace")
	return api.ReclaimedSpace{}
}

func (s *spyBackend) LogUsage(ctx context.Context) []api.LogUsage {
	s.record(ctx, "LogUsage")
	return nil
}

func (s *spyBackend) ContainersPrune(ctx context.Context, f api.Filters) (container.PruneReport, error) {
	s.record(ctx, "ContainersPrune", f)
	return container.PruneReport{}, nil
}

func (s *spyBackend) ContainerRename(ctx context.Context, ref, name string) error {
	s.record(ctx, "ContainerRename", ref, name)
	return nil
}

func (s *spyBackend) ContainerUnlink(ctx context.Context, name string) error {
	s.record(ctx, "ContainerUnlink", name)
	return nil
}

func (s *spyBackend) ContainerWait(
	ctx context.Context, ref string, condition container.WaitCondition,
) (<-chan container.WaitResponse, error) {
	s.record(ctx, "ContainerWait", ref, condition)
	return nil, nil
}

func (s *spyBackend) ContainerPause(ctx context.Context, ref string) error {
	s.record(ctx, "ContainerPause", ref)
	return nil
}

func (s *spyBackend) ContainerUnpause(ctx context.Context, ref string) error {
	s.record(ctx, "ContainerUnpause", ref)
	return nil
}

func (s *spyBackend) ContainerTop(ctx context.Context, ref, args string) (container.TopResponse, error) {
	s.record(ctx, "ContainerTop", ref, args)
	return container.TopResponse{}, nil
}

func (s *spyBackend) ContainerStats(
	ctx context.Context, ref string, stream, oneShot bool, _ func(container.StatsResponse) error,
) error {
	s.record(ctx, "ContainerStats", ref, stream, oneShot)
	return nil
}

func (s *spyBackend) ContainerUpdate(ctx context.Context, ref string, u container.UpdateConfig) (container.UpdateResponse, error) {
	s.record(ctx, "ContainerUpdate", ref, u)
	return container.UpdateResponse{}, nil
}

func (s *spyBackend) ContainerResize(ctx context.Context, ref string, height, width uint32) error {
	s.record(ctx, "ContainerResize", ref, height, width)
	return nil
}

func (s *spyBackend) ContainerLogs(ctx context.Context, ref string, opts api.LogsOptions, _ io.Writer) error {
	s.record(ctx, "ContainerLogs", ref, opts)
	return nil
}

func (s *spyBackend) ContainerTTY(ctx context.Context, ref string) (bool, error) {
	s.record(ctx, "ContainerTTY", ref)
	return false, nil
}

func (s *spyBackend) ContainerAttach(ctx context.Context, ref string, opts api.AttachOptions) (api.Stream, error) {
	s.record(ctx, "ContainerAttach", ref, opts)
	return nil, errNoConnection
}

func (s *spyBackend) ExecCreate(ctx context.Context, ref string, req container.ExecCreateRequest) (string, error) {
	s.record(ctx, "ExecCreate", ref, req)
	return "", nil
}

func (s *spyBackend) ExecStart(ctx context.Context, id string, req container.ExecStartRequest) (api.Stream, error) {
	s.record(ctx, "ExecStart", id, req)
	return nil, errNoConnection
}

func (s *spyBackend) ExecInspect(ctx context.Context, id string) (container.ExecInspectResponse, error) {
	s.record(ctx, "ExecInspect", id)
	return container.ExecInspectResponse{}, nil
}

func (s *spyBackend) ExecResize(ctx context.Context, id string, height, width uint32) error {
	s.record(ctx, "ExecResize", id, height, width)
	return nil
}

func (s *spyBackend) ContainerDial(ctx context.Context, ref string, port uint16) (*net.TCPConn, error) {
	s.record(ctx, "ContainerDial", ref, port)
	return nil, errNoConnection
}

func (s *spyBackend) NetworkList(ctx context.Context, f api.Filters) ([]network.Summary, error) {
	s.record(ctx, "NetworkList", f)
	return nil, nil
}

func (s *spyBackend) NetworkInspect(ctx context.Context, ref, scope string, verbose bool) (api.NetworkInspect, error) {
	s.record(ctx, "NetworkInspect", ref, scope, verbose)
	return api.NetworkInspect{}, nil
}

func (s *spyBackend) NetworkCreate(ctx context.Context, req network.CreateRequest) (network.CreateResponse, error) {
	s.record(ctx, "NetworkCreate", req)
	return network.CreateResponse{}, nil
}

func (s *spyBackend) NetworkUpdate(ctx context.Context, ref string, req api.NetworkUpdateRequest) (api.NetworkUpdateResponse, error) {
	s.record(ctx, "NetworkUpdate", ref, req)
	return api.NetworkUpdateResponse{}, nil
}

func (s *spyBackend) NetworkRemove(ctx context.Context, ref string) error {
	s.record(ctx, "NetworkRemove", ref)
	return nil
}

func (s *spyBackend) NetworkConnect(ctx context.Context, ref string, req network.ConnectRequest) error {
	s.record(ctx, "NetworkConnect", ref, req)
	return nil
}

func (s *spyBackend) NetworkDisconnect(ctx context.Context, ref string, req network.DisconnectRequest) error {
	s.record(ctx, "NetworkDisconnect", ref, req)
	return nil
}

func (s *spyBackend) NetworkPrune(ctx context.Context, f api.Filters) (network.PruneReport, error) {
	s.record(ctx, "NetworkPrune", f)
	return network.PruneReport{}, nil
}

func (s *spyBackend) VolumeList(ctx context.Context, f api.Filters) ([]volume.Volume, error) {
	s.record(ctx, "VolumeList", f)
	return nil, nil
}

func (s *spyBackend) VolumeInspect(ctx context.Context, name string) (volume.Volume, error) {
	s.record(ctx, "VolumeInspect", name)
	return volume.Volume{}, nil
}

func (s *spyBackend) VolumeCreate(ctx context.Context, req volume.CreateRequest) (volume.Volume, error) {
	s.record(ctx, "VolumeCreate", req)
	return volume.Volume{}, nil
}

func (s *spyBackend) VolumeRemove(ctx context.Context, name string, force bool) error {
	s.record(ctx, "VolumeRemove", name, force)
	return nil
}

func (s *spyBackend) VolumePrune(ctx context.Context, f api.Filters) (volume.PruneReport, error) {
	s.record(ctx, "VolumePrune", f)
	return volume.PruneReport{}, nil
}

func (s *spyBackend) VolumeUsage(ctx context.Context) ([]volume.Volume, error) {
	s.record(ctx, "VolumeUsage")
	return nil, nil
}

func (s *spyBackend) ImageList(ctx context.Context, all bool, f api.Filters) ([]image.Summary, error) {
	s.record(ctx, "ImageList", all, f)
	return nil, nil
}

func (s *spyBackend) ImageShares(ctx context.Context) (map[string]int64, error) {
	s.record(ctx, "ImageShares")
	return nil, nil
}

func (s *spyBackend) LayersSize(ctx context.Context) (int64, error) {
	s.record(ctx, "LayersSize")
	return 0, nil
}

func (s *spyBackend) ImageWithParent(ctx context.Context, ref string) (image.InspectResponse, string, error) {
	s.record(ctx, "ImageWithParent", ref)
	return image.InspectResponse{}, "", nil
}

func (s *spyBackend) ImageHistory(ctx context.Context, ref string) ([]image.HistoryResponseItem, error) {
	s.record(ctx, "ImageHistory", ref)
	return nil, nil
}

func (s *spyBackend) ImagePull(ctx context.Context, ref, platform, registryAuth string, _ api.Progress) error {
	s.record(ctx, "ImagePull", ref, platform, registryAuth)
	return nil
}

func (s *spyBackend) ImageLoad(ctx context.Context, _ io.Reader, platform string, _ api.Progress) error {
	s.record(ctx, "ImageLoad", platform)
	return nil
}

func (s *spyBackend) ImageFetch(ctx context.Context, url string, _ api.Progress) (io.ReadCloser, error) {
	s.record(ctx, "ImageFetch", url)
	return nil, errNoConnection
}

func (s *spyBackend) ImageImport(
	ctx context.Context, _ io.Reader, ref string, changes []string, message, platform string, _ api.Progress,
) error {
	s.record(ctx, "ImageImport", ref, changes, message, platform)
	return nil
}

func (s *spyBackend) ImageTag(ctx context.Context, ref, target string) error {
	s.record(ctx, "ImageTag", ref, target)
	return nil
}

func (s *spyBackend) ImageRemove(ctx context.Context, ref string, force, prune bool) ([]image.DeleteResponse, error) {
	s.record(ctx, "ImageRemove", ref, force, prune)
	return nil, nil
}

func (s *spyBackend) ImagesPrune(ctx context.Context, f api.Filters) (image.PruneReport, error) {
	s.record(ctx, "ImagesPrune", f)
	return image.PruneReport{}, nil
}

func (s *spyBackend) Info(ctx context.Context) (system.Info, error) {
	s.record(ctx, "Info")
	return system.Info{}, nil
}

func (s *spyBackend) Version(ctx context.Context) (system.VersionResponse, error) {
	s.record(ctx, "Version")
	return system.VersionResponse{}, nil
}

func (s *spyBackend) Events(ctx context.Context, since, until string, f api.Filters) (<-chan events.Message, error) {
	s.record(ctx, "Events", since, until, f)
	return nil, nil
}

func (s *spyBackend) HostRisks(context.Context) []api.HostRisk { return nil }

func (s *spyBackend) Health(ctx context.Context) (string, []api.Finding) {
	s.record(ctx, "Health")
	return "", nil
}

func (s *spyBackend) Everywhere(ctx context.Context) []api.ClusterContainer {
	s.record(ctx, "Everywhere")
	return nil
}

func (s *spyBackend) Elsewhere(ctx context.Context, ref string) []string {
	s.record(ctx, "Elsewhere", ref)
	return nil
}

func (s *spyBackend) VolumeElsewhere(ctx context.Context, name string) []string {
	s.record(ctx, "VolumeElsewhere", name)
	return nil
}

func (s *spyBackend) ClusterInit(ctx context.Context, req api.ClusterInitRequest) (api.ClusterInitResponse, error) {
	s.record(ctx, "ClusterInit", req)
	return api.ClusterInitResponse{}, nil
}

func (s *spyBackend) ClusterJoin(ctx context.Context, req api.ClusterJoinRequest) (api.ClusterJoinResponse, error) {
	s.record(ctx, "ClusterJoin", req)
	return api.ClusterJoinResponse{}, nil
}

func (s *spyBackend) ClusterLeave(ctx context.Context, force bool) error {
	s.record(ctx, "ClusterLeave", force)
	return nil
}

func (s *spyBackend) ClusterToken(ctx context.Context, role swarm.NodeRole, rotate bool) (api.ClusterToken, error) {
	s.record(ctx, "ClusterToken", role, rotate)
	return api.ClusterToken{}, nil
}

func (s *spyBackend) JoinTokens(ctx context.Context) (swarm.JoinTokens, error) {
	s.record(ctx, "JoinTokens")
	return swarm.JoinTokens{}, nil
}

func (s *spyBackend) ClusterStatus(ctx context.Context) (api.ClusterStatus, error) {
	s.record(ctx, "ClusterStatus")
	return api.ClusterStatus{}, nil
}

func (s *spyBackend) ClusterRecover(ctx context.Context, dryRun bool) (api.ClusterRecoverResponse, error) {
	s.record(ctx, "ClusterRecover", dryRun)
	return api.ClusterRecoverResponse{}, nil
}

func (s *spyBackend) ClusterRejoin(ctx context.Context, req api.ClusterRejoinRequest) error {
	s.record(ctx, "ClusterRejoin", req)
	return nil
}

func (s *spyBackend) ClusterRejoinPlan(ctx context.Context, req api.ClusterRejoinRequest) (api.ClusterRejoinPlan, error) {
	s.record(ctx, "ClusterRejoinPlan", req)
	return api.ClusterRejoinPlan{}, nil
}

func (s *spyBackend) ClusterDismissDropped(ctx context.Context) error {
	s.record(ctx, "ClusterDismissDropped")
	return nil
}

func (s *spyBackend) ClusterAdvertise(ctx context.Context, req api.ClusterAdvertiseRequest) (api.ClusterAdvertiseResponse, error) {
	s.record(ctx, "ClusterAdvertise", req)
	return api.ClusterAdvertiseResponse{}, nil
}

func (s *spyBackend) ClusterAccept(ctx context.Context, node string) error {
	s.record(ctx, "ClusterAccept", node)
	return nil
}

func (s *spyBackend) ClusterClaim(ctx context.Context) error {
	s.record(ctx, "ClusterClaim")
	return nil
}

func (s *spyBackend) ClusterFind(ctx context.Context, node, addr string) (api.ClusterFindResponse, error) {
	s.record(ctx, "ClusterFind", node, addr)
	return api.ClusterFindResponse{}, nil
}

func (s *spyBackend) ClusterBackup(ctx context.Context, _ io.Writer) error {
	s.record(ctx, "ClusterBackup")
	return nil
}

func (s *spyBackend) ClusterRestore(
	ctx context.Context, req api.ClusterRestoreRequest, _ io.Reader,
) (api.ClusterRestoreResponse, error) {
	s.record(ctx, "ClusterRestore", req)
	return api.ClusterRestoreResponse{}, nil
}

func (s *spyBackend) ClusterRestorePlan(ctx context.Context, req api.ClusterRestoreRequest, _ io.Reader) (api.ClusterRestorePlan, error) {
	s.record(ctx, "ClusterRestorePlan", req)
	return api.ClusterRestorePlan{}, nil
}

func (s *spyBackend) ClusterRotateCA(ctx context.Context, finish bool) error {
	s.record(ctx, "ClusterRotateCA", finish)
	return nil
}

func (s *spyBackend) ClusterRotation(ctx context.Context) (api.ClusterRotation, error) {
	s.record(ctx, "ClusterRotation")
	return api.ClusterRotation{}, nil
}

func (s *spyBackend) ClusterUpdate(ctx context.Context, req api.ClusterUpdateRequest) error {
	s.record(ctx, "ClusterUpdate", req)
	return nil
}

func (s *spyBackend) ClusterUpdateProgress(ctx context.Context) (api.ClusterUpdateProgress, error) {
	s.record(ctx, "ClusterUpdateProgress")
	return api.ClusterUpdateProgress{}, nil
}

func (s *spyBackend) SwarmUpdate(ctx context.Context, version uint64, spec swarm.Spec) error {
	s.record(ctx, "SwarmUpdate", version, spec)
	return nil
}

func (s *spyBackend) ClusterRole(ctx context.Context, req api.ClusterRoleRequest) (api.ClusterRoleResponse, error) {
	s.record(ctx, "ClusterRole", req)
	return api.ClusterRoleResponse{}, nil
}

func (s *spyBackend) NodeList(ctx context.Context, f api.Filters) ([]swarm.Node, error) {
	s.record(ctx, "NodeList", f)
	return nil, nil
}

func (s *spyBackend) NodeInspect(ctx context.Context, ref string) (swarm.Node, error) {
	s.record(ctx, "NodeInspect", ref)
	return swarm.Node{}, nil
}

func (s *spyBackend) NodeRemove(ctx context.Context, ref string, force bool) error {
	s.record(ctx, "NodeRemove", ref, force)
	return nil
}

func (s *spyBackend) NodeUpdate(ctx context.Context, ref string, version uint64, spec swarm.NodeSpec) error {
	s.record(ctx, "NodeUpdate", ref, version, spec)
	return nil
}

func (s *spyBackend) ContainerStatPath(ctx context.Context, ref, path string) (container.PathStat, error) {
	s.record(ctx, "ContainerStatPath", ref, path)
	return container.PathStat{}, nil
}

func (s *spyBackend) ContainerArchive(ctx context.Context, ref, path string, _ func(container.PathStat) io.Writer) error {
	s.record(ctx, "ContainerArchive", ref, path)
	return nil
}

func (s *spyBackend) ContainerExtract(ctx context.Context, ref, path string, opts api.ExtractOptions, _ io.Reader) error {
	s.record(ctx, "ContainerExtract", ref, path, opts)
	return nil
}

func (s *spyBackend) ContainerExport(ctx context.Context, ref string, _ io.Writer) error {
	s.record(ctx, "ContainerExport", ref)
	return nil
}

func (s *spyBackend) ContainerChanges(ctx context.Context, ref string) ([]container.FilesystemChange, error) {
	s.record(ctx, "ContainerChanges", ref)
	return nil, nil
}

func (s *spyBackend) ContainerReplaced(ctx context.Context, ref string, onlyRemoved bool) ([]string, error) {
	s.record(ctx, "ContainerReplaced", ref, onlyRemoved)
	return nil, nil
}

func (s *spyBackend) ContainerCommit(ctx context.Context, ref string, opts api.CommitOptions) (string, error) {
	s.record(ctx, "ContainerCommit", ref, opts)
	return "", nil
}

func (s *spyBackend) ImageSave(ctx context.Context, refs []string, _ io.Writer) error {
	s.record(ctx, "ImageSave", refs)
	return nil
}

func (s *spyBackend) ImagePush(ctx context.Context, name, tag, registryAuth string, _ api.Progress) error {
	s.record(ctx, "ImagePush", name, tag, registryAuth)
	return nil
}

func (s *spyBackend) RegistryLogin(ctx context.Context, auth registry.AuthConfig) (registry.AuthResponse, error) {
	s.record(ctx, "RegistryLogin", auth)
	return registry.AuthResponse{}, nil
}

func (s *spyBackend) DistributionInspect(ctx context.Context, ref, registryAuth string) (registry.DistributionInspect, error) {
	s.record(ctx, "DistributionInspect", ref, registryAuth)
	return registry.DistributionInspect{}, nil
}

func (s *spyBackend) ImageBuild(ctx context.Context, _ runtimeimage.Build, _ io.Reader, _ api.Progress) (string, error) {
	s.record(ctx, "ImageBuild")
	return "", nil
}

func (s *spyBackend) VolumeCopy(ctx context.Context, req api.VolumeCopyRequest, _ api.Progress) error {
	s.record(ctx, "VolumeCopy", req)
	return nil
}

func (s *spyBackend) VolumeSchedule(ctx context.Context, req api.CopySchedule) error {
	s.record(ctx, "VolumeSchedule", req)
	return nil
}

func (s *spyBackend) VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error) {
	s.record(ctx, "VolumeCopyStatus")
	return nil, nil
}

func (s *spyBackend) VolumeCopyList(ctx context.Context, volume string) (api.VolumeCopyList, error) {
	s.record(ctx, "VolumeCopyList", volume)
	return api.VolumeCopyList{}, nil
}

func (s *spyBackend) VolumeCopyRemove(ctx context.Context, ref api.CopyRef) ([]api.VolumeCopy, error) {
	s.record(ctx, "VolumeCopyRemove", ref)
	return nil, nil
}

func (s *spyBackend) VolumeCopyExport(ctx context.Context, ref api.CopyRef, _ io.Writer) error {
	s.record(ctx, "VolumeCopyExport", ref)
	return nil
}

func (s *spyBackend) VolumeRestorePlan(ctx context.Context, req api.VolumeRestoreRequest) (api.VolumeRestorePlan, error) {
	s.record(ctx, "VolumeRestorePlan", req)
	return api.VolumeRestorePlan{}, nil
}

func (s *spyBackend) CopyHandoverPlan(ctx context.Context, req api.CopyHandoverRequest) ([]api.CopyHandover, error) {
	s.record(ctx, "CopyHandoverPlan", req)
	return nil, nil
}

func (s *spyBackend) CopyHandover(ctx context.Context, req api.CopyHandoverRequest, _ api.Progress) error {
	s.record(ctx, "CopyHandover", req)
	return nil
}

func (s *spyBackend) VolumeReflinks(ctx context.Context, req api.VolumeReflinksRequest, _ api.Progress) error {
	s.record(ctx, "VolumeReflinks", req)
	return nil
}

func (s *spyBackend) VolumeRestore(ctx context.Context, req api.VolumeRestoreRequest, _ api.Progress) error {
	s.record(ctx, "VolumeRestore", req)
	return nil
}

func (s *spyBackend) Examine(ctx context.Context, req api.DoctorRequest) (api.DoctorReport, error) {
	s.record(ctx, "Examine", req)
	return api.DoctorReport{}, nil
}

func (s *spyBackend) FirewalledPorts(ctx context.Context, check api.FirewallCheck) ([]api.FirewalledPort, error) {
	s.record(ctx, "FirewalledPorts", check)
	return nil, nil
}

func (s *spyBackend) Findings(ctx context.Context) []api.Finding {
	s.record(ctx, "Findings")
	return nil
}

func (s *spyBackend) RouteList(ctx context.Context, f api.Filters) ([]api.RouteStatus, error) {
	s.record(ctx, "RouteList", f)
	return nil, nil
}

func (s *spyBackend) RouteNames(ctx context.Context) ([]string, error) {
	s.record(ctx, "RouteNames")
	return nil, nil
}

func (s *spyBackend) RouteLogs(ctx context.Context, o api.LogsOptions, _ io.Writer) error {
	s.record(ctx, "RouteLogs", o)
	return nil
}

func (s *spyBackend) EdgeSettings(ctx context.Context) (api.EdgeSettings, error) {
	s.record(ctx, "EdgeSettings")
	return api.EdgeSettings{}, nil
}

func (s *spyBackend) EdgeUpdate(ctx context.Context, settings api.EdgeSettings) error {
	s.record(ctx, "EdgeUpdate", settings)
	return nil
}

func (s *spyBackend) RouteMaintenance(ctx context.Context, request api.RouteMaintenance) error {
	s.record(ctx, "RouteMaintenance", request)
	return nil
}

func (s *spyBackend) Probe(ctx context.Context, request api.ProbeRequest) (api.ProbeResponse, error) {
	s.record(ctx, "Probe", request)
	return api.ProbeResponse{}, nil
}

func (s *spyBackend) DNSStatus(ctx context.Context) (api.DNSStatus, error) {
	s.record(ctx, "DNSStatus")
	return api.DNSStatus{}, nil
}

func (s *spyBackend) DNSUpdate(ctx context.Context, update api.DNSUpdate) error {
	s.record(ctx, "DNSUpdate", update)
	return nil
}

func (s *spyBackend) DNSWithdraw(ctx context.Context, node string) (api.DNSWithdrawal, error) {
	s.record(ctx, "DNSWithdraw", node)
	return api.DNSWithdrawal{}, nil
}

func (s *spyBackend) DNSEndWithdrawal(ctx context.Context, node string) error {
	s.record(ctx, "DNSEndWithdrawal", node)
	return nil
}

func (s *spyBackend) EdgeRoot(ctx context.Context) ([]byte, error) {
	s.record(ctx, "EdgeRoot")
	return nil, nil
}

func (s *spyBackend) Create(ctx context.Context, o api.OneOff) (api.OneOffCreated, error) {
	s.record(ctx, "Create", o)
	return api.OneOffCreated{}, nil
}

func (s *spyBackend) End(ctx context.Context, c api.OneOffCreated) error {
	s.record(ctx, "End", c)
	return nil
}

func (s *spyBackend) Dial(ctx context.Context, ref, user string) (io.ReadWriteCloser, string, error) {
	s.record(ctx, "Dial", ref, user)
	return nil, "", errNoConnection
}

func (s *spyBackend) Replace(ctx context.Context, noun, ref string, data []byte) (api.Replacement, error) {
	s.record(ctx, "Replace", noun, ref, data)
	return api.Replacement{}, nil
}

func (s *spyBackend) Replacement(ctx context.Context, noun, ref string) (api.Replacement, error) {
	s.record(ctx, "Replacement", noun, ref)
	return api.Replacement{}, nil
}

func (s *spyBackend) ServiceList(ctx context.Context, f api.Filters, status bool) ([]swarm.Service, error) {
	s.record(ctx, "ServiceList", f, status)
	return nil, nil
}

func (s *spyBackend) RolloutList(ctx context.Context, f api.Filters) ([]api.Rollout, error) {
	s.record(ctx, "RolloutList", f)
	return nil, nil
}

func (s *spyBackend) Verdicts(ctx context.Context, request api.VerdictRequest) (api.VerdictResponse, error) {
	s.record(ctx, "Verdicts", request)
	return api.VerdictResponse{}, nil
}

func (s *spyBackend) ServiceInspect(ctx context.Context, ref string, defaults bool) (swarm.Service, error) {
	s.record(ctx, "ServiceInspect", ref, defaults)
	return swarm.Service{}, nil
}

func (s *spyBackend) ServiceCreate(
	ctx context.Context, spec swarm.ServiceSpec, o api.ServiceOptions,
) (swarm.ServiceCreateResponse, error) {
	s.record(ctx, "ServiceCreate", spec, o)
	return swarm.ServiceCreateResponse{}, nil
}

func (s *spyBackend) ServiceUpdate(
	ctx context.Context, ref string, version uint64, spec swarm.ServiceSpec, o api.ServiceOptions,
) (swarm.ServiceUpdateResponse, error) {
	s.record(ctx, "ServiceUpdate", ref, version, spec, o)
	return swarm.ServiceUpdateResponse{}, nil
}

func (s *spyBackend) ServiceRemove(ctx context.Context, ref string) error {
	s.record(ctx, "ServiceRemove", ref)
	return nil
}

func (s *spyBackend) ServiceBind(ctx context.Context, ref string, req api.BindRequest) ([]api.Binding, error) {
	s.record(ctx, "ServiceBind", ref, req)
	return nil, nil
}

func (s *spyBackend) BindingList(ctx context.Context, refs []string) ([]api.Binding, error) {
	s.record(ctx, "BindingList", refs)
	return nil, nil
}

func (s *spyBackend) ServiceRebalance(ctx context.Context, ref string) error {
	s.record(ctx, "ServiceRebalance", ref)
	return nil
}

func (s *spyBackend) NodeEvacuation(ctx context.Context, node string) (api.Evacuation, error) {
	s.record(ctx, "NodeEvacuation", node)
	return api.Evacuation{}, nil
}

func (s *spyBackend) NodeEvacuate(ctx context.Context, node string) error {
	s.record(ctx, "NodeEvacuate", node)
	return nil
}

func (s *spyBackend) JobList(ctx context.Context) ([]api.ScheduledJob, error) {
	s.record(ctx, "JobList")
	return nil, nil
}

func (s *spyBackend) ServiceTrigger(ctx context.Context, ref string) (api.JobTriggerResponse, error) {
	s.record(ctx, "ServiceTrigger", ref)
	return api.JobTriggerResponse{}, nil
}

func (s *spyBackend) TaskList(ctx context.Context, f api.Filters) ([]swarm.Task, error) {
	s.record(ctx, "TaskList", f)
	return nil, nil
}

func (s *spyBackend) TaskInspect(ctx context.Context, ref string) (swarm.Task, error) {
	s.record(ctx, "TaskInspect", ref)
	return swarm.Task{}, nil
}

func (s *spyBackend) SecretList(ctx context.Context, f api.Filters) ([]swarm.Secret, error) {
	s.record(ctx, "SecretList", f)
	return nil, nil
}

func (s *spyBackend) SecretInspect(ctx context.Context, ref string) (swarm.Secret, error) {
	s.record(ctx, "SecretInspect", ref)
	return swarm.Secret{}, nil
}

func (s *spyBackend) SecretCreate(ctx context.Context, spec swarm.SecretSpec) (string, error) {
	s.record(ctx, "SecretCreate", spec)
	return "", nil
}

func (s *spyBackend) SecretUpdate(ctx context.Context, ref string, version uint64, spec swarm.SecretSpec) error {
	s.record(ctx, "SecretUpdate", ref, version, spec)
	return nil
}

func (s *spyBackend) SecretRemove(ctx context.Context, ref string) error {
	s.record(ctx, "SecretRemove", ref)
	return nil
}

func (s *spyBackend) ConfigList(ctx context.Context, f api.Filters) ([]swarm.Config, error) {
	s.record(ctx, "ConfigList", f)
	return nil, nil
}

func (s *spyBackend) ConfigInspect(ctx context.Context, ref string) (swarm.Config, error) {
	s.record(ctx, "ConfigInspect", ref)
	return swarm.Config{}, nil
}

func (s *spyBackend) ConfigCreate(ctx context.Context, spec swarm.ConfigSpec) (string, error) {
	s.record(ctx, "ConfigCreate", spec)
	return "", nil
}

func (s *spyBackend) ConfigUpdate(ctx context.Context, ref string, version uint64, spec swarm.ConfigSpec) error {
	s.record(ctx, "ConfigUpdate", ref, version, spec)
	return nil
}

func (s *spyBackend) ConfigRemove(ctx context.Context, ref string) error {
	s.record(ctx, "ConfigRemove", ref)
	return nil
}

func (s *spyBackend) Write(ctx context.Context, service, task string, opts api.LogsOptions, raw bool, _ io.Writer) error {
	s.record(ctx, "Write", service, task, opts, raw)
	return nil
}

func (s *spyBackend) WriteStack(ctx context.Context, opts api.StackLogsOptions, _ io.Writer) error {
	s.record(ctx, "WriteStack", opts)
	return nil
}

func (s *spyBackend) StackList(ctx context.Context) ([]api.Stack, error) {
	s.record(ctx, "StackList")
	return nil, nil
}

func (s *spyBackend) StackInspect(ctx context.Context, name string) (api.Stack, error) {
	s.record(ctx, "StackInspect", name)
	return api.Stack{}, nil
}

func (s *spyBackend) StackBuilds(ctx context.Context, name string) ([]api.ReleaseImage, error) {
	s.record(ctx, "StackBuilds", name)
	return nil, nil
}

func (s *spyBackend) StackCheck(ctx context.Context, name string, req api.StackCheck) error {
	s.record(ctx, "StackCheck", name, req)
	return nil
}

func (s *spyBackend) StackSecretNames(ctx context.Context, name string, req api.StackSecrets) (map[string]string, error) {
	s.record(ctx, "StackSecretNames", name, req)
	return nil, nil
}

func (s *spyBackend) VolumeProjectFiles(ctx context.Context, name string) (api.ProjectFiles, error) {
	s.record(ctx, "VolumeProjectFiles", name)
	return api.ProjectFiles{}, nil
}

func (s *spyBackend) StackDependencies(ctx context.Context, name string) (map[string][]api.Dependency, error) {
	s.record(ctx, "StackDependencies", name)
	return nil, nil
}

func (s *spyBackend) StackRemove(ctx context.Context, name string, forgetSite bool) error {
	s.record(ctx, "StackRemove", name, forgetSite)
	return nil
}

func (s *spyBackend) StackClaim(ctx context.Context, name string, c api.StackClaim) (api.StackClaimResponse, error) {
	s.record(ctx, "StackClaim", name, c)
	return api.StackClaimResponse{}, nil
}

func (s *spyBackend) StackUnclaim(ctx context.Context, name, token string) error {
	s.record(ctx, "StackUnclaim", name, token)
	return nil
}

func (s *spyBackend) StackDeploy(ctx context.Context, name string, req api.StackDeploy) (api.StackPlan, error) {
	s.record(ctx, "StackDeploy", name, req)
	return api.StackPlan{}, nil
}

func (s *spyBackend) StackOperate(ctx context.Context, req api.StackOperation) (api.OperationResponse, error) {
	s.record(ctx, "StackOperate", req)
	return api.OperationResponse{}, nil
}

func (s *spyBackend) OperationInspect(ctx context.Context, id string) (api.StackRollout, error) {
	s.record(ctx, "OperationInspect", id)
	return api.StackRollout{}, nil
}

func (s *spyBackend) ImageJoin(ctx context.Context, ref, current string, dryRun bool) (api.JoinedImage, error) {
	s.record(ctx, "ImageJoin", ref, current, dryRun)
	return api.JoinedImage{}, nil
}

func (s *spyBackend) IsCachedBase(ctx context.Context, ref string) bool {
	s.record(ctx, "IsCachedBase", ref)
	return false
}

func (s *spyBackend) VolumeExport(ctx context.Context, name string, force bool, _ func(string), _ io.Writer) error {
	s.record(ctx, "VolumeExport", name, force)
	return nil
}

func (s *spyBackend) VolumeImport(ctx context.Context, name string, labels map[string]string, _ io.Reader) error {
	s.record(ctx, "VolumeImport", name, labels)
	return nil
}

func (s *spyBackend) VolumeMove(ctx context.Context, req api.VolumeMoveRequest, _ api.Progress) error {
	s.record(ctx, "VolumeMove", req)
	return nil
}

func (s *spyBackend) NodeVolumes(ctx context.Context, node string) ([]api.BoundVolumes, error) {
	s.record(ctx, "NodeVolumes", node)
	return nil, nil
}

func (s *spyBackend) DockerRemains(ctx context.Context, project string) (api.Remains, error) {
	s.record(ctx, "DockerRemains", project)
	return api.Remains{}, nil
}

func (s *spyBackend) StackRelocate(ctx context.Context, req api.RelocationRequest) (api.Relocation, error) {
	s.record(ctx, "StackRelocate", req)
	return api.Relocation{}, nil
}

func (s *spyBackend) CatchUp(ctx context.Context, operation string) error {
	s.record(ctx, "CatchUp", operation)
	return nil
}

func (s *spyBackend) StackVariables(ctx context.Context, name string, withValues bool) (api.StackVariables, error) {
	s.record(ctx, "StackVariables", name, withValues)
	return api.StackVariables{}, nil
}

func (s *spyBackend) StackVariablesUpdate(ctx context.Context, name string, update api.VariablesUpdate) (api.VariablesResult, error) {
	s.record(ctx, "StackVariablesUpdate", name, update)
	return api.VariablesResult{}, nil
}

func (s *spyBackend) StackProtect(ctx context.Context, name string, protected bool) error {
	s.record(ctx, "StackProtect", name, protected)
	return nil
}

func (s *spyBackend) StackChanges(ctx context.Context, name string) ([]api.StackChange, error) {
	s.record(ctx, "StackChanges", name)
	return nil, nil
}
