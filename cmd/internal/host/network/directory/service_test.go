package directory

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestNamesOfDeployedServices(t *testing.T) {
	for name, c := range map[string]struct {
		replicas  uint64
		keptSlots []int
		want      string // the names, their addresses, and the second replica's names
	}{
		"stateless":      {1, nil, `[my-shop_web web my-shop-web-1 my-shop_web_1 www] [10.0.0.100] []`},
		"with a volume":  {1, []int{1}, `[my-shop_web web my-shop-web-1 my-shop_web_1 www] [10.0.0.1] []`},
		"scaled up":      {2, []int{1, 2}, `[my-shop_web web www] [10.0.0.100] [my-shop-web-2 my-shop_web_2]`},
		"and down again": {1, []int{1, 2}, `[my-shop_web web my-shop-web-1 my-shop_web_1 www] [10.0.0.1] []`},
	} {
		s := &object.Service{ID: "s1"}
		s.Spec.Name = "my-shop_web"
		s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &c.replicas}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Hostname: "WWW", Labels: map[string]string{
			api.LabelOwnNames: "true", api.LabelComposeProject: "my-shop", api.LabelComposeService: "web",
		}}
		s.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{{NetworkID: "n1", Addr: netip.MustParsePrefix("10.0.0.100/24")}}

		var n network
		for _, slot := range c.keptSlots {
			n.kept = append(n.kept, object.KeptAddress{Replica: object.Replica{Slot: slot}, ServiceID: s.ID, Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(slot)})})
		}

		service := newService(s, swarm.NetworkAttachmentConfig{Target: "n1", Aliases: []string{"web", "my-shop-web-1"}}, n)
		if got := fmt.Sprintf("%v %v %v", service.Names, service.Addrs, service.ReplicaNames("2")); got != c.want {
			t.Errorf("%s: got %s", name, got)
		}
	}
}
