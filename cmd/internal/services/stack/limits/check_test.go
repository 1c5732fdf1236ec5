package limits

import (
	"regexp"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func wantLines(t *testing.T, got []string, patterns ...string) {
	t.Helper()
	if len(got) != len(patterns) {
		t.Fatalf("got %d lines, want %d:\n%s", len(got), len(patterns), strings.Join(got, "\n"))
	}
	for i, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(got[i]) {
			t.Errorf("%q does not match %s", got[i], pattern)
		}
	}
}

func spec(name string) (s swarm.ServiceSpec) {
	s.Name = name
	s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelStack: "acme"}}
	return s
}

func TestValidate(t *testing.T) {
	hosts := make([]object.Node, 2)
	hosts[0].Description.Resources.NanoCPUs = 2e9
	hosts[1].Description.Resources.NanoCPUs = 4e9

	for l, isValid := range map[api.StackLimits]bool{
		{}: true, {Memory: 6 << 20, NanoCPUs: 4e9, Pids: 1}: true, {NanoCPUs: 1e7}: true,
		{Memory: 5 << 20}: false, {Memory: -1}: false, {Memory: 1 << 62}: false,
		{NanoCPUs: 5e9}: false, {NanoCPUs: 1e6}: false, {NanoCPUs: -1e9}: false,
		{Pids: -2}: false, {Pids: 1 << 23}: false,
	} {
		err := Validate(api.StackLimitsUpdate{Memory: &l.Memory, NanoCPUs: &l.NanoCPUs, Pids: &l.Pids}, hosts)
		if isValid && err != nil || !isValid && !errdefs.IsInvalidArgument(err) {
			t.Errorf("%#v: %v", l, err)
		}
	}
}

func TestEscapes(t *testing.T) {
	withParent, unlabelled := spec("acme_db"), spec("extra")
	withParent.TaskTemplate.ContainerSpec.Labels[api.LabelRunOptions] = `{"HostConfig":{"CgroupParent":"/own"}}`
	unlabelled.TaskTemplate.ContainerSpec.Labels = nil
	wantLines(t, Escapes("acme", []swarm.ServiceSpec{spec("acme_web"), withParent, unlabelled}),
		`^acme_db has a cgroup_parent`, `--container-label-add com.docker.stack.namespace=acme extra$`)
}

func TestObstacles(t *testing.T) {
	job := spec("acme_migrate")
	job.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
	states := map[string]HostState{
		"host1": {Outside: []Container{{Name: "w1", Service: "acme_web"}, {Name: "m1", Service: "acme_migrate"}, {Name: "run1"}}},
		"host2": {Unsupported: []string{"--memory"}, Outside: []Container{{Service: "acme_web"}, {Service: "acme_db", HasOwnParent: true}}},
		"host3": {Memory: 1},
	}
	wantLines(t, Obstacles("acme", states, []swarm.ServiceSpec{spec("acme_web"), spec("acme_db"), job}),
		`minictl --node host1 stop m1$`, `minictl --node host1 stop run1$`, `^the kernel of host2 .* minictl stack limit acme --memory 0$`,
		`minictl compose -p acme restart web$`, `minictl service restart acme_db$`)
}

func TestHazards(t *testing.T) {
	states := map[string]HostState{"host1": {Memory: 1 << 30, Pids: 10}, "host2": {Memory: 3 << 30, Pids: 9}}
	wantLines(t, Hazards("acme", api.StackLimitsUpdate{Memory: new(int64(2 << 30)), Pids: new(int64(10))}, states),
		`10 processes and threads on host1`, `uses 3GiB of memory on host2, so a limit of 2GiB would kill`)
	wantLines(t, Hazards("acme", api.StackLimitsUpdate{Memory: new(int64(0))}, states))
}

func TestShortfalls(t *testing.T) {
	reserved := map[string]swarm.Resources{"host1": {MemoryBytes: 1 << 30, NanoCPUs: 15e8}, "host2": {MemoryBytes: 1536 << 20}}
	wantLines(t, Shortfalls("acme", api.StackLimits{Memory: 1 << 30, NanoCPUs: 1e9}, reserved),
		`^acme reserves 1.5 CPUs on host1, but is limited to 1 CPU\. .* acme --cpus 1.5$`,
		`on host2, .* minictl stack limit acme --memory 1536m$`)
	wantLines(t, Shortfalls("acme", api.StackLimits{}, reserved))
}
