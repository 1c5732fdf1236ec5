package agent

import (
	"encoding/json"
	"flag"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

var update = flag.Bool("update", false, "write the golden files")

// fullTask has every field of a container's spec that has a meaning on Linux.
func fullTask() *object.Task {
	return &object.Task{
		ID: "task1", Service: "svc1", Name: "web", Node: "node1", Slot: 2, Desired: swarm.TaskStateRunning,
		Endpoint: object.Endpoint{Ports: []api.ServicePort{
			{PortConfig: swarm.PortConfig{Protocol: "tcp", TargetPort: 80, PublishedPort: 8080, PublishMode: swarm.PortConfigPublishModeIngress}},
			{PortConfig: swarm.PortConfig{Protocol: "udp", TargetPort: 53, PublishedPort: 5353, PublishMode: swarm.PortConfigPublishModeHost}},
			{PortConfig: swarm.PortConfig{Protocol: "tcp", TargetPort: 443, PublishMode: swarm.PortConfigPublishModeHost}},
		}},
		Spec: swarm.TaskSpec{
			Networks:  []swarm.NetworkAttachmentConfig{{Target: "net1", Aliases: []string{"www"}}, {Target: "net2"}},
			LogDriver: &swarm.Driver{Name: "json-file", Options: map[string]string{"max-size": "1m"}},
			Resources: &swarm.ResourceRequirements{
				Limits: &swarm.Limit{NanoCPUs: 5e8, MemoryBytes: 64 << 20, Pids: 50}, Reservations: &swarm.Resources{MemoryBytes: 1 << 30},
				SwapBytes: new(int64(32 << 20)),
			},
			ContainerSpec: &swarm.ContainerSpec{
				Image: "shop:1", Labels: map[string]string{"a": "b"}, Command: []string{"/bin/sh"}, Args: []string{"-c", "true"},
				Hostname: "web2", Env: []string{"A=B"}, Dir: "/srv", User: "www", Groups: []string{"wheel"}, Init: new(true), StopSignal: "SIGINT",
				TTY: true, OpenStdin: true, ReadOnly: true, StopGracePeriod: new(90 * time.Second), Hosts: []string{"10.0.0.9 db database"},
				Mounts:    []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}, {Type: mount.TypeTmpfs, Target: "/tmp"}},
				DNSConfig: &swarm.DNSConfig{Nameservers: []netip.Addr{netip.MustParseAddr("9.9.9.9")}, Search: []string{"example.com"}},
				Sysctls:   map[string]string{"net.core.somaxconn": "1024"}, CapabilityAdd: []string{"CAP_NET_ADMIN"}, CapabilityDrop: []string{"ALL"},
				Ulimits: []*container.Ulimit{{Name: "nofile", Soft: 1024, Hard: 2048}}, OomScoreAdj: 100,
				Privileges: &swarm.Privileges{
					NoNewPrivileges: true, Seccomp: &swarm.SeccompOpts{Mode: swarm.SeccompModeUnconfined}, AppArmor: &swarm.AppArmorOpts{Mode: swarm.AppArmorModeDisabled},
				},
			},
		},
	}
}

// What the engine is asked to make of a task is docker's own request for it.
func TestRequest(t *testing.T) {
	t.Parallel()
	got, err := json.MarshalIndent(struct {
		Name string
		container.CreateRequest
	}{fullTask().ContainerName(), request(fullTask())}, "", "  ")
	if err != nil {
		t.Fatal(err)
	}

	const golden = "testdata/request.json"
	if *update {
		if err := os.WriteFile(golden, append(got, '\n'), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(golden)
	if err != nil || string(got)+"\n" != string(want) {
		t.Errorf("%v; the request is now\n%s", err, got)
	}

	global := fullTask()
	global.Slot = 0
	if got := global.ContainerName(); got != "web.node1.task1" {
		t.Errorf("a global service's task is called %s", got)
	}
}

func TestShownImage(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("a", 64)
	for _, tc := range []struct {
		isDeployed            bool
		written, pinned, want string
	}{
		{true, "app:1", "app:1" + digest, "app:1"},
		{true, "docker.io/library/app", "app:latest" + digest, "docker.io/library/app"},
		{true, "app:1" + digest, "app:1" + digest, "app:1" + digest},
		{true, "app" + digest, "app" + digest, "app" + digest},
		{true, "app:1", "app:2" + digest, "app:2"},
		{true, "app:1", "app" + digest, "app" + digest},
		{false, "app:1", "app:1" + digest, "app:1" + digest},
	} {
		task := &object.Task{Labels: map[string]string{api.LabelStackImage: tc.written}}
		task.Spec.ContainerSpec = &swarm.ContainerSpec{Image: tc.pinned, Labels: map[string]string{api.LabelOwnNames: strconv.FormatBool(tc.isDeployed)}}
		if got := ShownImage(task); got != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}
