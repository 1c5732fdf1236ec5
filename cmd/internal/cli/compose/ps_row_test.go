package compose

import (
	"net/netip"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestStatusTellsPeopleOfExits(t *testing.T) {
	for _, tt := range []struct {
		task         swarm.TaskState
		state        container.ContainerState
		exits        int
		status, adds string
	}{
		{swarm.TaskStateRunning, container.StateRunning, 0, "Up 5 hours", ""},
		{swarm.TaskStateRunning, container.StateRunning, 1, "Up 5 hours", ", exited (3) 5 hours ago"},
		{swarm.TaskStateRunning, container.StateRunning, 2, "Up 5 hours (unhealthy)", ", 2 exits, last (3) 5 hours ago"},
		{swarm.TaskStateStarting, container.StateRestarting, 4, "Restarting (3) 1 second ago", ", 4 exits"},
		{swarm.TaskStateShutdown, container.StateExited, 4, "Exited (0) 1 second ago", ""},
	} {
		row := psRow{r: replica{task: task("t", 1, "up", tt.task)}}
		row.r.task.Labels = map[string]string{api.LabelExits: api.TaskExits{Count: tt.exits, Code: 3, Time: time.Now().Add(-5 * time.Hour)}.Label()}
		row.c = container.Summary{State: tt.state, Status: tt.status, Created: time.Now().Add(-80 * time.Hour).Unix()}
		forScripts := row.Status()
		row.isForPeople = true
		if forScripts != tt.status || row.Status() != tt.status+tt.adds || row.RunningFor() != "3 days ago" {
			t.Errorf("got %q, for people %q, created %s", forScripts, row.Status(), row.RunningFor())
		}
	}
}

func TestPortsOfServiceAndContainerAreListedOnce(t *testing.T) {
	row := &psRow{r: replica{host: host{up: true}}}
	row.r.task.Status = swarm.TaskStatus{State: swarm.TaskStateRunning, ContainerStatus: &swarm.ContainerStatus{}}
	row.r.service.Service.Endpoint.Ports = []swarm.PortConfig{{Protocol: "tcp", TargetPort: 80, PublishedPort: 8080}}
	row.c.Ports = []container.PortSummary{
		{IP: netip.IPv4Unspecified(), PrivatePort: 80, PublicPort: 8080, Type: "tcp"},
		{IP: netip.IPv6Unspecified(), PrivatePort: 80, PublicPort: 8080, Type: "tcp"},
		{IP: netip.MustParseAddr("127.0.0.1"), PrivatePort: 80, PublicPort: 9090, Type: "tcp"},
	}

	if got, want := row.Ports(), "0.0.0.0:8080->80/tcp, 127.0.0.1:9090->80/tcp"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
