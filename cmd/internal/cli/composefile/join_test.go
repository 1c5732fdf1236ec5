package composefile

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestJoinOfAnotherStacksContainer(t *testing.T) {
	vpn := mustTranslate(t, files{"compose.yaml": `
name: vpn
services: {named: {image: a, container_name: tunnel}, plain: {image: a}, many: {image: a, scale: 2}}
`}.write(t), afar)
	var others []swarm.ServiceSpec
	for _, service := range vpn.Services {
		others = append(others, service.Spec)
	}
	site := afar
	site.ExistingData = Cluster{OtherServices: others}.had()

	for _, tc := range []struct {
		keys, field, want string
		isAtHome          bool
	}{
		{"network_mode: 'container:tunnel'", "NetworkMode", "service:vpn_named", false},
		{"pid: 'container:vpn-plain-1'", "PidMode", "service:vpn_plain", false},
		{"ipc: 'container:tunnel'", "IpcMode", "service:vpn_named", false},
		{"network_mode: 'container:vpn-many-1'", "NetworkMode", "container:vpn-many-1", true},
		{"network_mode: 'container:loose'", "NetworkMode", "container:loose", true},
	} {
		service := serviceOf(t, mustTranslate(t, web(tc.keys).write(t), site), "web")
		if got := at(service, "Run.HostConfig."+tc.field); got != `"`+tc.want+`"` || service.AtHome != tc.isAtHome {
			t.Errorf("%s: got %s, at home: %t", tc.keys, got, service.AtHome)
		}
	}
}
