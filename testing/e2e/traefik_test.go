package e2e

import (
	"encoding/json"
	"io"
	"net/netip"
	"net/url"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/lab"
)

// TestTraefik replays the requests of Traefik's swarm provider, at the oldest API version. The responses must let it
// find each replica on a shared network.
func TestTraefik(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustDocker("swarm", "init")
	h.MustDocker("network", "create", "-d", "overlay", "web")
	h.MustDocker("service", "create", "--quiet", "--name", "shop", "--network", "web", "--label", "traefik.enable=true",
		"--container-label", "not=asked", "busybox", "httpd", "-f", "-p", "80")

	networks := get[[]network.Summary](t, h, "/networks?filters="+url.QueryEscape(`{"scope":{"swarm":true}}`))
	at := slices.IndexFunc(networks, func(n network.Summary) bool { return n.Name == "web" })
	if at < 0 {
		t.Fatalf("networks of scope swarm: %+v", networks)
	}

	web := networks[at].ID
	services := get[[]swarm.Service](t, h, "/services")
	if len(services) != 1 {
		t.Fatalf("services: %+v", services)
	}

	s := services[0]
	if s.Spec.Name != "shop" || s.Spec.Labels["traefik.enable"] != "true" || s.Endpoint.Spec.Mode != swarm.ResolutionModeVIP ||
		len(s.Endpoint.VirtualIPs) == 0 || s.Endpoint.VirtualIPs[0].NetworkID != web || !s.Endpoint.VirtualIPs[0].Addr.IsValid() {
		t.Errorf("service: %+v", s)
	}

	tasks := get[[]swarm.Task](t, h, "/tasks?filters="+url.QueryEscape(`{"desired-state":{"running":true},"service":{"`+s.ID+`":true}}`))
	if len(tasks) != 1 || tasks[0].Status.State != swarm.TaskStateRunning || tasks[0].Slot != 1 {
		t.Fatalf("tasks: %+v", tasks)
	}

	var addr netip.Prefix
	for _, a := range tasks[0].NetworksAttachments {
		if a.Network.ID == web && len(a.Addresses) > 0 {
			addr = a.Addresses[0]
		}
	}
	if !addr.IsValid() {
		t.Errorf("the replica's address: %+v", tasks[0].NetworksAttachments)
	}

	if n := get[swarm.Node](t, h, "/nodes/"+tasks[0].NodeID); n.Status.Addr != h.Addr().String() {
		t.Errorf("node: %+v", n)
	}
	h.MustMinictl("run", "--rm", "--network", "web", "busybox", "sh", "-c", "echo ok | nc -w 5 "+addr.Addr().String()+" 80")
}

// get asks the daemon as a client of API 1.24 does.
func get[T any](t *testing.T, h *lab.Host, path string) (out T) {
	t.Helper()
	resp, err := h.HTTP().Get("http://minictl/v1.24" + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil || resp.StatusCode != 200 {
		t.Fatalf("%s: %s, %v\n%s", path, resp.Status, err, b)
	}
	return out
}
