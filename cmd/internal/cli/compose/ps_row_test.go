package compose

import (
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
)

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
