package metrics

import (
	"context"
	"encoding/json"
	"io"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/testing/need"
)

// daemon is a fake whose events come from a channel. A container's name selects how it exited.
type daemon struct{ events chan events.Message }

func (daemon) Metrics() []api.Metric {
	return []api.Metric{
		{Name: "minictl_drift_repaired_total", Help: "Repairs.", Counter: true, Samples: []api.Sample{{Label: "kind", Of: "nft", Value: 2}}},
		{Name: "minictl_leader_known", Help: "Whether somebody decides.", Samples: []api.Sample{{Value: 1}}},
		{Name: "minictl_dns_queries_total", Help: "Queries.", Counter: true, Samples: []api.Sample{{Value: 10}}},
	}
}

func (d daemon) FollowEvents(context.Context, api.Filters) <-chan events.Message {
	return d.events
}

func (daemon) ContainerInspect(_ context.Context, ref string, _ bool) (container.InspectResponse, error) {
	r := container.InspectResponse{State: &container.State{OOMKilled: ref == "oom"}}
	if ref == "again" {
		r.RestartCount = 1
	}
	return r, nil
}

func (daemon) IsRestart(_ context.Context, task string) bool { return task == "after a crash" }

// scrape returns the metrics of a cluster of two hosts.
func scrape(t *testing.T) string {
	t.Helper()
	return scrapeAs(t, false)
}

func scrapeAs(t *testing.T, worker bool) string {
	t.Helper()
	d := daemon{make(chan events.Message, 16)}
	happened := func(kind events.Type, action events.Action, id, code string) {
		d.events <- events.Message{Type: kind, Action: action, Actor: events.Actor{ID: id, Attributes: map[string]string{"exitCode": code}}}
	}
	happened(events.ContainerEventType, events.ActionDie, "a", "0")
	happened(events.ContainerEventType, events.ActionDie, "a", "1")
	happened(events.ContainerEventType, events.ActionDie, "oom", "137")
	happened(events.ContainerEventType, events.ActionStart, "a", "")
	happened(events.ContainerEventType, events.ActionStart, "again", "")
	happened(events.ImageEventType, events.ActionPull, "busybox", "")

	replica := func(action events.Action, task string) {
		labels := map[string]string{object.LabelTaskID: task, "exitCode": "0"}
		d.events <- events.Message{Type: events.ContainerEventType, Action: action, Actor: events.Actor{ID: task, Attributes: labels}}
	}
	replica(events.ActionStart, "after a crash")
	replica(events.ActionStart, "first")
	replica(events.ActionDie, "first")
	replica(events.ActionStart, "first") // without a leader
	close(d.events)

	counts := NewCounts(d)
	counts.Run(t.Context(), d)

	three := uint64(3)
	path := api.Path{Encrypted: true, Relay: "host3", RoundTrip: 25 * time.Millisecond, Loss: 0.02}
	heard := time.Unix(1700000000, 0)
	v := overview.View{
		Status: api.ClusterStatus{Self: "1", LastContact: heard},
		Hosts: []overview.Host{
			{ClusterNodeStatus: api.ClusterNodeStatus{ID: "1", Name: "host1", Status: "Ready"}, Worker: worker, Heard: heard, Report: &overview.Report{
				Disk:       overview.Capacity{Free: 1, Size: 4},
				Proxy:      overview.Proxy{Wanted: true, Running: true},
				Containers: []overview.Container{{State: "running", Health: "unhealthy"}, {State: "running"}, {State: "exited"}},
			}},
			{ClusterNodeStatus: api.ClusterNodeStatus{ID: "2", Name: "host2", Status: "Down", Behind: &three, Path: &path}, Report: &overview.Report{Containers: []overview.Container{{State: "running"}}}},
		},
		Services: []overview.Service{
			{Name: "web", Count: servicestatus.Count{Wanted: 3, Serving: 2}},
			{Name: "dump", Count: servicestatus.Count{Schedule: &api.ScheduledJob{Service: "dump", Next: heard, Last: &api.JobRun{Error: "exit 3"}}}},
		},
		Copies: []api.VolumeCopyStatus{
			{Volume: "pg", Host: "host1", Count: 2, Newest: &api.VolumeCopy{Time: heard, Size: 9}, Late: true},
			{Volume: "web", Host: "host1", Failure: "no room"},
		},
		Routes: []api.RouteStatus{
			{Route: api.Route{Host: "a.com"}, Certificate: &api.CertificateStatus{Serial: "1", NotAfter: heard}},
			{Route: api.Route{Host: "a.com", Path: "/api"}, Certificate: &api.CertificateStatus{Serial: "1", NotAfter: heard}},
			{Route: api.Route{Host: "b.com"}, Certificate: &api.CertificateStatus{}},
		},
		At:       heard.Add(-time.Hour),
		Findings: []api.Finding{problem.HostDown.New("b", api.Finding{}), problem.NoLeader.New("", api.Finding{ExplainedBy: "host-down/b"})},
	}

	h := Handler(Config{
		Version: "1.0", Commit: "abc", Engine: d, Look: func(context.Context) overview.View { return v }, Term: func() uint64 { return 7 }, Dropped: func() uint64 { return 8 },
		FirewallDrops: func() (map[string]uint64, error) { return map[string]uint64{"non_member": 5}, nil },
		RecordAges:    func() map[string]time.Duration { return map[string]time.Duration{"host2": 1500 * time.Millisecond} },
		DNS:           func() map[dnsd.Outcome]uint64 { return map[dnsd.Outcome]uint64{dnsd.Forwarded: 3, dnsd.Unanswered: 2} }, Counts: counts,
		Stacks: func(context.Context) (map[string]overview.StackShare, error) {
			return map[string]overview.StackShare{
				"shop": {Load: overview.Load{Usage: overview.Usage{Cores: 0.5, Memory: 20}, Counted: 1}, Disk: overview.StackDisk{Size: 300}},
				"new":  {Load: overview.Load{Uncounted: 1}, Disk: overview.StackDisk{IsPartial: true}},
			}, nil
		},
		Requests: func(context.Context) ([]wire.Counts, error) {
			good := wire.Counts{
				Route: "a.com", Service: "web", Requests: map[int]uint64{2: 5, 5: 1}, Errors: 1, Latency: []uint64{3, 2, 0, 0, 0, 0, 1}, Sum: time.Minute,
			}
			return []wire.Counts{good, good, {Route: "short"}, {Route: "\xff", Latency: good.Latency}}, nil
		},
	})

	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	b, err := io.ReadAll(w.Body)
	if err != nil || w.Code != 200 {
		t.Fatal(w.Code, err)
	}

	other := httptest.NewRecorder()
	if h.ServeHTTP(other, httptest.NewRequest("GET", "/containers/json", nil)); other.Code != 404 {
		t.Error("more than figures is served:", other.Code)
	}
	return string(b)
}

func TestStackFigures(t *testing.T) {
	want := []string{
		`minictl_stack_cpu_cores{stack="shop"} 0.5`, `minictl_stack_disk_bytes{stack="shop"} 300`, `minictl_stack_memory_bytes{stack="shop"} 20`,
		`minictl_stack_usage_complete{stack="new"} 0`, `minictl_stack_usage_complete{stack="shop"} 1`,
	}
	for _, isWorker := range []bool{false, true} {
		if got := regexp.MustCompile(`(?m)^minictl_stack_.*`).FindAllString(scrapeAs(t, isWorker), -1); !slices.Equal(got, want) {
			t.Errorf("as a worker: %t: %q", isWorker, got)
		}
	}
}

func TestFigures(t *testing.T) {
	got := scrape(t)
	for _, want := range []string{
		`minictl_job_failed{service="dump"} 1`, `minictl_job_success_timestamp_seconds{service="dump"} 0`,
		`minictl_build_info{commit="abc",version="1.0"} 1`, `minictl_drift_repaired_total{kind="nft"} 2`, `minictl_leader_known 1`, `minictl_elections_total 7`, `minictl_guard_drops_total{reason="forged_source"} 8`,
		`minictl_host_up{host="host1"} 1`, `minictl_host_up{host="host2"} 0`, `minictl_host_last_heard_timestamp_seconds{host="host1"} 1.7e+09`,
		`minictl_leader_last_heard_timestamp_seconds 1.7e+09`, `minictl_decisions_behind{host="host2"} 3`,
		`minictl_findings{severity="error"} 2`, `minictl_findings{severity="warning"} 0`,
		`minictl_problems{code="host-down",explained="false",severity="error"} 1`,
		`minictl_problems{code="no-leader",explained="true",severity="error"} 1`,
		`minictl_service_replicas_wanted{service="web"} 3`, `minictl_service_replicas_running{service="web"} 2`,
		`minictl_containers{state="running"} 2`, `minictl_containers{state="dead"} 0`, `minictl_containers_health{health="unhealthy"} 1`,
		`minictl_path_up{host="host2"} 1`, `minictl_path_encrypted{host="host2"} 1`, `minictl_path_relayed{host="host2"} 1`,
		`minictl_path_round_trip_seconds{host="host2"} 0.025`, `minictl_path_loss_ratio{host="host2"} 0.02`,
		`minictl_volume_copies{host="host1",volume="pg"} 2`, `minictl_volume_copy_size_bytes{host="host1",volume="pg"} 9`,
		`minictl_volume_copy_timestamp_seconds{host="host1",volume="pg"} 1.7e+09`, `minictl_volume_copy_timestamp_seconds{host="host1",volume="web"} 0`,
		`minictl_volume_copy_late{host="host1",volume="pg"} 1`, `minictl_volume_copy_failed{host="host1",volume="web"} 1`,
		`minictl_proxy_up 1`, `minictl_route_requests_total{code="2xx",route="a.com",service="web"} 5`,
		`minictl_route_errors_total{route="a.com",service="web"} 1`, `minictl_route_latency_seconds_count{route="a.com",service="web"} 6`,
		`minictl_route_latency_seconds_bucket{route="a.com",service="web",le="0.025"} 5`, `minictl_certificate_expiring{name="a.com"} 1`,
		`minictl_certificate_expiry_timestamp_seconds{name="a.com"} 1.7e+09`, `minictl_certificate_expiry_timestamp_seconds{name="b.com"} 0`,
		`minictl_disk_free_bytes 1`, `minictl_disk_size_bytes 4`,
		`minictl_dns_answers_total{from="containers"} 5`, `minictl_dns_answers_total{from="upstream"} 3`, `minictl_dns_errors_total{reason="upstream_silent"} 2`,
		`minictl_container_exits_total{how="ok"} 2`, `minictl_container_exits_total{how="error"} 1`, `minictl_container_exits_total{how="out_of_memory"} 1`,
		`minictl_container_restarts_total 3`, `minictl_image_pulls_total 1`,
		`minictl_firewall_drops_total{reason="non_member"} 5`, `minictl_records_age_seconds{host="host2"} 1.5`,
	} {
		if !strings.Contains(got, "\n"+want+"\n") {
			t.Errorf("no %s", want)
		}
	}

	if !strings.Contains(got, "\ngo_goroutines ") || !strings.Contains(got, "\nprocess_open_fds ") {
		t.Error("nothing of the process itself")
	}
}

// TestWorker checks that a worker says so, and exports no count of elections that could raise an alert.
func TestWorker(t *testing.T) {
	got := scrapeAs(t, true)
	if !strings.Contains(got, `minictl_host_worker{host="host1"} 1`) || strings.Contains(got, "minictl_elections_total") {
		t.Error(got)
	}
}

// TestPackaged checks that the alerts and the dashboard use only metrics that exist.
func TestPackaged(t *testing.T) {
	figures := scrape(t)
	metric := regexp.MustCompile(`\b(minictl|process|go)_[a-z_]+`)
	for _, file := range []string{"minictl.rules.yml", "grafana.json"} {
		b, err := os.ReadFile(filepath.Join("../../../packaging", file))
		if err != nil {
			t.Fatal(err)
		}

		n := 0
		for line := range strings.Lines(string(b)) {
			_, expression, found := strings.Cut(line, "expr")
			if !found {
				continue
			}
			n++
			for _, name := range metric.FindAllString(expression, -1) {
				if !strings.Contains(figures, "\n# TYPE "+strings.TrimSuffix(name, "_bucket")+" ") {
					t.Errorf("%s: there is no %s", file, name)
				}
			}
		}

		if n < 5 {
			t.Errorf("%s: %d expressions", file, n)
		}
		if strings.HasSuffix(file, ".json") && !json.Valid(b) {
			t.Errorf("%s is no JSON", file)
		}
	}
}

// TestPromtool has promtool lint the metrics, test the alerts and evaluate the dashboard's queries.
func TestPromtool(t *testing.T) {
	tool := need.Program(t, "../../../../bin/promtool")

	for _, tt := range []struct {
		in   string
		args []string
	}{
		{scrape(t), []string{"check", "metrics"}},
		{"", []string{"check", "rules", "../../../packaging/minictl.rules.yml"}},
		{"", []string{"test", "rules", "testdata/alerts.yml"}},
		{"", []string{"test", "rules", dashboardTest(t)}},
	} {
		cmd := exec.Command(tool, tt.args...)
		cmd.Stdin = strings.NewReader(tt.in)
		out, err := cmd.CombinedOutput()
		if err != nil || tt.in != "" && len(out) > 0 {
			t.Errorf("promtool %s: %v\n%s", strings.Join(tt.args, " "), err, out)
		}
	}
}
