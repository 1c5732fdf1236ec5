package api

import (
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestIsPrivateOnly(t *testing.T) {
	for port, want := range map[swarm.PortConfig]bool{
		{PublishedPort: 15432, TargetPort: 5432}:                   true,
		{PublishedPort: 6379, TargetPort: 80, Name: "cache"}:       true,
		{TargetPort: 3306, Protocol: "tcp"}:                        true,
		{PublishedPort: 80, TargetPort: 8080}:                      false,
		{PublishedPort: 27017, TargetPort: 27017, Protocol: "udp"}: false,
		{PublishedPort: 5432, TargetPort: 5432, Name: "@0.0.0.0"}:  false,
	} {
		if got := IsPrivateOnly(port, netip.Addr{}); got != want {
			t.Errorf("%+v: got %v", port, got)
		}
		if IsPrivateOnly(port, netip.IPv4Unspecified()) {
			t.Errorf("%+v is private on 0.0.0.0", port)
		}
	}
}
