package overview

import (
	"context"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/prometheus/procfs"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

type engine struct {
	list    []container.Summary
	inspect map[string]container.InspectResponse
}

func (e engine) Problems(context.Context) ([]api.HostWarning, error) {
	return []api.HostWarning{{Text: "WARNING: no swap limit"}}, nil
}

func (e engine) ContainerList(_ context.Context, o api.ListOptions) ([]container.Summary, error) {
	if !o.All {
		return nil, nil
	}
	return e.list, nil
}

func (e engine) ContainerInspect(_ context.Context, ref string, _ bool) (container.InspectResponse, error) {
	c, ok := e.inspect[ref]
	if !ok {
		return c, errdefs.ErrNotFound
	}
	return c, nil
}

// TestReport sends a host's report through Serve and Read.
func TestReport(t *testing.T) {
	start := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	check := func(at time.Duration, code int, output string) *container.HealthcheckResult {
		return &container.HealthcheckResult{Start: start.Add(at), ExitCode: code, Output: output}
	}

	e := engine{
		list: []container.Summary{
			{ID: "1", Image: "nginx", State: "running", Ports: []container.PortSummary{
				{IP: netip.IPv4Unspecified(), PrivatePort: 80, PublicPort: 8080, Type: "tcp"}, {IP: netip.IPv6Unspecified(), PrivatePort: 80, PublicPort: 8080, Type: "tcp"},
				{IP: netip.MustParseAddr("127.0.0.1"), PrivatePort: 53, PublicPort: 53, Type: "udp"}, {PrivatePort: 443, Type: "tcp"},
			}, NetworkSettings: &container.NetworkSettingsSummary{Networks: map[string]*network.EndpointSettings{
				"web": {NetworkID: "n1", IPAddress: netip.MustParseAddr("10.0.0.2")}, "six": {NetworkID: "n2", GlobalIPv6Address: netip.MustParseAddr("fd00::2")}, "off": {},
			}}},
			{
				ID: "2", Image: "job", State: "exited", Labels: map[string]string{object.LabelTaskName: "job.1.task"},
				Mounts: []container.MountPoint{{Type: "volume", Name: "data"}, {Type: "bind", Source: "/etc"}},
			},
			{ID: "gone"},
		},
		inspect: map[string]container.InspectResponse{
			"1": {Name: "/web", RestartCount: 2, State: &container.State{Running: true, StartedAt: start.Format(time.RFC3339Nano), Health: &container.Health{
				Status: container.Unhealthy, Log: []*container.HealthcheckResult{check(1, 1, ""), check(2, 0, ""), check(3, 1, "no"), check(4, 1, "refused\n by "+strings.Repeat("x", 300))},
			}}},
			"2": {Name: "/job", State: &container.State{ExitCode: 137, OOMKilled: true, StartedAt: start.Format(time.RFC3339Nano), FinishedAt: start.Add(time.Hour).Format(time.RFC3339Nano)}},
		},
	}

	reporter := &Reporter{Root: t.TempDir(), Engine: e, Paths: func() map[string]api.Path { return nil }}
	got, err := Call.Do(t.Context(), rpc.Handlers{Call.Handle(reporter.Serve)}, "", Request{})
	if err != nil {
		t.Fatal(err)
	}
	if got.Disk.Size == 0 || got.Disk.Free > got.Disk.Size || got.Memory.Size == 0 || got.Memory.Free > got.Memory.Size {
		t.Errorf("room: %+v %+v", got.Disk, got.Memory)
	}

	want := []Container{
		{
			ID: "1", Name: "web", Image: "nginx", State: "running", Health: "unhealthy", Since: start.Add(3), Restarts: 2,
			Why: "refused by " + strings.Repeat("x", 200-len("refused by ")) + "…", Ports: []string{"8080→80", "127.0.0.1:53→53/udp"},
			Networks: []Endpoint{{"n2", "six", netip.MustParseAddr("fd00::2")}, {"n1", "web", netip.MustParseAddr("10.0.0.2")}},
		},
		{
			ID: "2", Name: "job", Image: "job", State: "exited", Since: start.Add(time.Hour), ExitCode: 137, Why: "out of memory", OOMKilled: true,
			Task: "job.1.task", Volumes: []string{"data"},
		},
	}
	if !reflect.DeepEqual(got.Containers, want) {
		t.Errorf("%+v\nwant %+v", got.Containers, want)
	}
}

func TestCPU(t *testing.T) {
	var m cpuMeter
	for _, tt := range []struct {
		times procfs.CPUStat
		used  int
	}{
		{procfs.CPUStat{User: 5, System: 5, Idle: 80, Iowait: 10, Guest: 5}, 10},
		{procfs.CPUStat{User: 55, System: 30, Idle: 100, Iowait: 15, Guest: 9}, 75},
		{procfs.CPUStat{User: 55, System: 30, Idle: 100, Iowait: 14, Guest: 9}, 0},
	} {
		m.add(procfs.Stat{CPUTotal: tt.times, CPU: map[int64]procfs.CPUStat{0: {}, 1: {}}})
		if m.last != (CPU{Count: 2, Used: tt.used}) {
			t.Errorf("%+v: %+v, want %d", tt.times, m.last, tt.used)
		}
	}
}

func TestOnlyARunningProxyAddsItsWarnings(t *testing.T) {
	for isRunning, want := range map[bool]int{false: 1, true: 2} {
		reporter := &Reporter{
			Engine: engine{}, Root: t.TempDir(), Paths: func() map[string]api.Path { return nil },
			Proxy:         func() Proxy { return Proxy{Wanted: true, Running: isRunning} },
			ProxyWarnings: func() []string { return []string{"WARNING: the proxy has trouble"} },
		}
		if report, err := reporter.report(t.Context()); err != nil || len(report.Warnings) != want {
			t.Errorf("running is %t: %q, %v", isRunning, report.Warnings, err)
		}
	}
}
