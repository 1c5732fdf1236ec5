package overview

import (
	"context"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/fastpath"
)

// Call asks a host for its Report, which may list thousands of containers.
var Call = rpc.Call[Request, Report]{Name: "stream/overview", Callers: rpc.Managers, Idempotent: true, MaxResponse: 16 << 20}

// Engine gives access to this host's containers.
type Engine interface {
	ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error)
	ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error)
	// Problems returns the warnings of info that call for action.
	Problems(ctx context.Context) ([]api.HostWarning, error)
}

// Reporter serves this host's Report.
type Reporter struct {
	Engine Engine
	Stats  Stats
	Root   string // the data root
	Paths  func() map[string]api.Path

	Proxy         func() Proxy    // may be nil
	ProxyWarnings func() []string // may be nil

	DiskHealth func() DiskHealth                // may be nil
	UnsafeRunc func(ctx context.Context) string // see Report; may be nil
	Recheck    func(ctx context.Context)        // brings the Engine's Problems up to date; may be nil

	ListDiskUsers func(ctx context.Context) []DiskUser // may be nil
	Dropped       func() []api.DroppedService          // may be nil

	// MeasureStackDisks walks through the files of all stacks. It may be nil.
	MeasureStackDisks func(ctx context.Context) (map[string]StackDisk, error)

	RunInDocker func() []string // see Report; may be nil
	HalfAdopted func() []string // see Report; may be nil

	Traffic  func(ctx context.Context) traffic.Report // may be nil
	FastPath func() *fastpath.State                   // may be nil

	mu           sync.Mutex // guards the cached report, which concurrent callers share
	at           time.Time
	cached       Report
	cpu          cpuMeter
	usage        usageMeter
	regularUsage usageMeter

	diskMeasurement  *measurement[DiskUsers]   // the latest, or nil
	measuredBytes    uint64                    // the disk's used bytes at its start
	stackMeasurement *measurement[*StackDisks] // the latest, or nil
}

// Request asks a host for its Report.
type Request struct {
	MaxAge time.Duration `json:"maxAge,omitempty"` // of a report that was made for another caller; a second is always allowed
	Fresh  bool          `json:"fresh,omitempty"`  // not even that
	Usage  bool          `json:"usage,omitempty"`  // asks for Report.Usage and Report.StackDisks
	// RegularUsage asks only for Report.Usage, over all the time since the last such request, whoever else has looked meanwhile.
	RegularUsage bool `json:"regularUsage,omitempty"`

	patient bool // the hosts may be overloaded, and their reports matter most then
}

// Serve answers Call.
func (t *Reporter) Serve(ctx context.Context, r Request) (Report, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if r.Fresh && t.Recheck != nil {
		t.Recheck(ctx)
	}
	if r.Fresh || time.Since(t.at) > max(r.MaxAge, maxAge/2) {
		f, err := t.report(ctx)
		if err != nil {
			return Report{}, err
		}
		t.cached, t.at = f, time.Now()
	}

	f := t.cached
	if r.Usage {
		if time.Since(t.usage.at) > usageStale { // the regular reading gives a better average than a glance
			t.usage = t.regularUsage
		}
		f.Usage = t.usage.read(ctx, t.Stats, f.Containers)
		f.StackDisks = t.stackDisks(ctx, f.Containers)
	} else if r.RegularUsage {
		f.Usage = t.regularUsage.read(ctx, t.Stats, f.Containers)
	}
	return f, nil
}

func (t *Reporter) report(ctx context.Context) (Report, error) {
	warnings, err := t.Engine.Problems(ctx)
	if err != nil {
		return Report{}, err
	}

	f := Report{Disk: disk(t.Root), Memory: HostMemory(), CPU: t.cpu.read(), Warnings: warnings, Paths: t.Paths()}
	if t.DiskHealth != nil {
		f.DiskHealth = t.DiskHealth()
	}
	f.DiskUsers = t.diskUsers(ctx, f.DiskHealth)
	if t.UnsafeRunc != nil {
		f.UnsafeRunc = t.UnsafeRunc(ctx)
	}
	if t.FastPath != nil {
		f.FastPath = t.FastPath()
	}
	if t.Dropped != nil {
		f.Dropped = t.Dropped()
	}
	if t.RunInDocker != nil {
		f.RunInDocker = t.RunInDocker()
	}
	if t.HalfAdopted != nil {
		f.HalfAdopted = t.HalfAdopted()
	}
	if t.Traffic != nil {
		routes := t.Traffic(ctx)
		f.Traffic = routes.Samples
		f.FailedChecks = routes.FailedChecks
		f.HungReplicas = routes.Hung
	}
	if t.Proxy != nil {
		f.Proxy = t.Proxy()
	}
	if f.Proxy.Running && t.ProxyWarnings != nil { // a proxy that does not run has a finding of its own
		f.Warnings = append(f.Warnings, api.HostWarningsOf(t.ProxyWarnings())...)
	}

	list, err := t.Engine.ContainerList(ctx, api.ListOptions{All: true})
	if err != nil {
		return Report{}, err
	}

	for _, s := range list {
		if _, is := s.Labels[api.LabelEdgeProxy]; is { // Proxy has all there is to say
			continue
		}

		c, err := t.Engine.ContainerInspect(ctx, s.ID, false)
		if err != nil { // removed meanwhile
			continue
		}
		f.Containers = append(f.Containers, describe(s, c))
	}
	return f, nil
}

func describe(s container.Summary, c container.InspectResponse) Container {
	out := Container{ID: s.ID, Name: strings.TrimPrefix(c.Name, "/"), Image: s.Image, State: string(s.State), Restarts: c.RestartCount}
	out.Task = s.Labels[object.LabelTaskName]
	out.Stack = s.Labels[api.LabelStack]
	for _, m := range s.Mounts {
		if m.Type == mount.TypeVolume {
			out.Volumes = append(out.Volumes, m.Name)
		}
	}

	if st := c.State; st != nil {
		out.ExitCode, out.Why = st.ExitCode, untrusted.Line(st.Error)
		out.Since = parseTime(st.StartedAt)
		if !st.Running && !st.Restarting {
			out.Since = parseTime(st.FinishedAt)
		}
		if st.OOMKilled {
			out.OOMKilled, out.Why = true, api.TaskOutOfMemory
		}
		hasProcess := st.Running && !st.Restarting // the engine calls every container unhealthy once it has exited
		if h := st.Health; h != nil && h.Status != container.NoHealthcheck && hasProcess {
			out.Health = string(h.Status)
			if h.Status == container.Unhealthy {
				out.Since, out.Why = failing(h)
			}
		}
	}

	for _, p := range s.Ports {
		if text := port(p); text != "" && !slices.Contains(out.Ports, text) { // one for IPv4, one for IPv6
			out.Ports = append(out.Ports, text)
		}
	}

	if s.NetworkSettings != nil {
		for name, e := range s.NetworkSettings.Networks {
			if e == nil || e.NetworkID == "" {
				continue
			}
			at := Endpoint{Network: e.NetworkID, Name: name, Address: e.IPAddress}
			if !at.Address.IsValid() {
				at.Address = e.GlobalIPv6Address
			}
			out.Networks = append(out.Networks, at)
		}
	}

	slices.SortFunc(out.Networks, func(a, b Endpoint) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// failing returns the start of the current run of failed checks, as far as the log reaches, and the last output.
func failing(h *container.Health) (since time.Time, why string) {
	for i := len(h.Log) - 1; i >= 0 && h.Log[i].ExitCode != 0; i-- {
		since = h.Log[i].Start
	}
	if n := len(h.Log); n > 0 {
		why = untrusted.Line(h.Log[n-1].Output)
	}
	return since, why
}

// port formats a published port compactly. It returns "" for an unpublished one.
func port(p container.PortSummary) string {
	if p.PublicPort == 0 {
		return ""
	}
	return mapping(p.IP, strconv.Itoa(int(p.PublicPort)), p.PrivatePort, p.Type)
}

// mapping formats the way from a host's port to a container's.
func mapping(ip netip.Addr, from string, to uint16, protocol string) string {
	text := from + "→" + strconv.Itoa(int(to))
	if protocol != "tcp" {
		text += "/" + protocol
	}
	if ip.IsValid() && !ip.IsUnspecified() {
		text = ip.String() + ":" + text
	}
	return text
}

// parseTime parses an API timestamp. An invalid or unset one yields the zero Time.
func parseTime(s string) time.Time {
	t, err := time.Parse(time.RFC3339Nano, s)
	if err != nil || t.Year() <= 1 {
		return time.Time{}
	}
	return t
}

func disk(path string) Capacity {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) != nil {
		return Capacity{}
	}
	size := uint64(st.Bsize) //nolint:gosec // the kernel's own block size
	return Capacity{Free: st.Bavail * size, Size: st.Blocks * size}
}

// HostMemory returns this host's memory, or the zero Capacity if it is unknown.
func HostMemory() Capacity {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return Capacity{}
	}
	info, err := proc.Meminfo()
	if err != nil || info.MemAvailableBytes == nil || info.MemTotalBytes == nil {
		return Capacity{}
	}
	return Capacity{Free: *info.MemAvailableBytes, Size: *info.MemTotalBytes}
}
