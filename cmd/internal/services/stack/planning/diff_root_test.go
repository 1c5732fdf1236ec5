package planning

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestPlanSaysWhenAServiceGetsRoot(t *testing.T) {
	bind := func(source string, readOnly bool) func(*api.ReleaseService) {
		return mounting(mount.Mount{Type: mount.TypeBind, Source: source, Target: "/host", ReadOnly: readOnly})
	}
	capability := func(name string) func(*api.ReleaseService) {
		return func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.CapabilityAdd = []string{name} }
	}
	cause := func(state *State, service api.ReleaseService) string {
		_, cause, _ := strings.Cut(strings.Join(NewPlan(state, releaseOf(service), nil)[0].Reasons, "\n"), "gets root on its host, through ")
		return cause
	}

	for i, tc := range []struct {
		change func(*api.ReleaseService)
		want   string
	}{
		{runOptions(`{"HostConfig": {"Privileged": true, "PidMode": "host"}}`), "privileged, pid: host"},
		{runOptions(`{"PostStart": [{"Cmd": ["true"], "Privileged": true}]}`), "a privileged hook"},
		{runOptions(`{"HostConfig": {"Binds": ["/:/host"]}}`), "the mount of /"},
		{capability("CAP_SYS_ADMIN"), "cap_add: SYS_ADMIN"},
		{capability("all"), "cap_add: ALL"},
		{capability("CAP_NET_ADMIN"), ""},
		{bind("/var/run/docker.sock", true), "the mount of /var/run/docker.sock"},
		{bind("/var/run/minictl/", true), "the mount of /var/run/minictl"},
		{bind("/etc/", false), "the mount of /etc"},
		{bind("/etc", true), ""},
		{bind("/etc/letsencrypt", false), ""},
	} {
		service := want("web", tc.change)
		created, updated := cause(stackOf(swarm.TaskStateRunning), service), cause(stackOf(swarm.TaskStateRunning, want("web")), service)
		if created != tc.want || updated != tc.want {
			t.Errorf("%d: a new service gets root through %q, and an existing one through %q; want %q", i, created, updated, tc.want)
		}
		if got := cause(stackOf(swarm.TaskStateRunning, want("web", capability("ALL"))), service); got != "" {
			t.Errorf("%d: a service that had root gets it through %q", i, got)
		}
	}
}
