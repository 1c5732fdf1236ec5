package oneoff

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

func service(name string, volumes ...string) *object.Service {
	s := &object.Service{ID: name}
	s.Spec.Name, s.Spec.Mode.Replicated = name, &swarm.ReplicatedService{}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "shop"}
	for i, v := range volumes {
		c := s.Spec.TaskTemplate.ContainerSpec
		c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeVolume, Source: v, Target: fmt.Sprint("/v", i)})
	}
	return s
}

// world has the managers m1 and m2 and the worker w. shop_db is bound to its data on w, of which m1 has an empty namesake.
type world struct {
	view  *object.View
	nodes []object.Node
	run   api.OneOff
	of    *object.Service
}

func newWorld() *world {
	w := &world{view: object.NewView(), of: service("shop_db", "data")}
	for _, name := range []string{"m1", "m2", "w"} {
		n := object.Node{Worker: name == "w", Identifies: true}
		n.ID, n.Description.Hostname, n.Status.State, n.Spec.Availability = name, name, swarm.NodeStateReady, swarm.NodeAvailabilityActive
		w.nodes = append(w.nodes, n)
	}

	w.nodes[0].Volumes, w.nodes[2].Volumes = []volume.Instance{{Name: "data", ID: "empty"}}, []volume.Instance{{Name: "data", ID: "real"}}
	w.view.Services["shop_db"] = service("shop_db", "data")
	w.bind("shop_db", 1, "data", "w", "real")
	return w
}

func (w *world) bind(service string, slot int, name, node, id string) {
	b := &object.Binding{Replica: object.Replica{Service: service, Slot: slot}, Volume: name, Node: node, Host: node, ID: id}
	w.view.Bindings[b.Key()] = b
}

func TestPlace(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*world)
		want   string
	}{
		"on its data":            {func(*world) {}, "w map[data:real]"},
		"also on a drained host": {func(w *world) { w.nodes[2].Spec.Availability = swarm.NodeAvailabilityDrain }, "w map[data:real]"},
		"not beside it":          {func(w *world) { w.nodes[2].Status.State = swarm.NodeStateDown }, "volume data is on w; w is down"},
		"nor once its host left": {func(w *world) { w.nodes = w.nodes[:2] }, "on w, which has left"},
		"nor for a local path":   {func(w *world) { w.run.Here = true }, "-v has a path"},
		"nor during a move": {func(w *world) {
			h := &object.Hold{Node: "w", Volume: "data", Why: "it is moving"}
			w.view.Holds[h.Key()] = h
		}, "it is moving"},
		"on the first replica's": {func(w *world) { w.bind("shop_db", 2, "data", "m1", "empty") }, "w map[data:real]"},
		"on another service's":   {func(w *world) { w.of = service("shop_tools", "data"); w.bind("old", 1, "data", "m1", "empty") }, "w map[data:real]"},
		"on that of -v":          {func(w *world) { w.of, w.run.Binds = service("shop_tools"), []string{"data:/d"} }, "w map[data:real]"},
		"unless -v hides it":     {func(w *world) { w.run.Binds = []string{"/tmp:/v0"} }, "m2 map[]"},
		"on an unbound volume": {func(w *world) {
			w.of, w.nodes[0].Volumes = service("x", "own"), []volume.Instance{{Name: "own", ID: "1"}}
		}, "m1 map[own:1]"},
		"here without any": {func(w *world) { w.of = service("shop_web", "new") }, "m2 map[]"},
		"with anonymous ones new": {func(w *world) {
			w.of = service("a", "a_d-0123ab"+api.AnonymousVolumeSuffix)
			w.bind("a", 1, "a_d-0123ab.1", "w", "1")
		}, "m2 map[]"},
		"within its constraints": {func(w *world) {
			w.of.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname!=w"}}
		}, "constrained to node.hostname!=w"},
		"beside what it joins": {func(w *world) {
			w.of = service("shop_agent")
			w.of.Options.Joins = []object.Join{{Service: "shop_db", Namespace: true}}
			w.view.Tasks["t"] = &object.Task{
				Name: "shop_db", Node: "w", Desired: swarm.TaskStateRunning, Status: object.Status{State: swarm.TaskStateRunning, Container: "c", PID: 7},
			}
		}, "w map[]"},
	} {
		w := newWorld()
		tt.change(w)

		task, n, err := place(w.of, w.run, w.view, w.nodes, "m2")
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(n.ID, " ", task.Volumes)
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}

// requestFor returns the container of a one-off of a service that has everything by which one can be found.
func requestFor(t *testing.T, o api.OneOff) container.CreateRequest {
	t.Helper()
	s := service("shop_web", "data")
	c := s.Spec.TaskTemplate.ContainerSpec
	c.Hostname, c.Command, c.Args, c.Env = "web", []string{"init"}, []string{"serve"}, []string{"A=1", "AB=2", "VIRTUAL_HOST=shop"}
	c.CapabilityDrop = []string{"CAP_NET_RAW"}
	c.Labels = map[string]string{"team": "a", "traefik.http.routers.web.rule": "x", "caddy": "shop", api.LabelOwnNames: "true"}
	c.Labels[api.LabelRunOptions] = `{"Name":"web","HostConfig":{"PortBindings":{"80/tcp":[{"HostPort":"80"}]}},` +
		`"Endpoints":{"net":{"IPAMConfig":{"IPv4Address":"10.0.0.9"},"MacAddress":"02:00:00:00:00:09"}}}`
	s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "net", Aliases: []string{"web"}}}
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 81, PublishedPort: 8081}}}
	s.SetSpec(s.Spec)

	w := newWorld()
	o.Stack, o.Service = "shop", "shop_web"
	task, _, err := place(s, o, w.view, w.nodes, "m1")
	if err != nil {
		t.Fatal(err)
	}

	var arrived order
	if sent, _ := json.Marshal(order{Task: task}); json.Unmarshal(sent, &arrived) != nil {
		t.Fatal("the order does not travel")
	}

	req, err := agent.Translator{NetworkName: sameName}.Request(t.Context(), arrived.Task)
	if err == nil {
		standApart(req, o, "id")
		err = override(req, o)
	}
	if err != nil {
		t.Fatal(err)
	}
	return req
}

func sameName(_ context.Context, id string) (string, error) { return id, nil }

func TestOneOffIsNoReplica(t *testing.T) {
	req := requestFor(t, api.OneOff{})
	e := req.NetworkingConfig.EndpointsConfig["net"]
	if req.Hostname != "" || e.IPAMConfig != nil || e.MacAddress != nil || len(e.Aliases)+len(req.HostConfig.PortBindings) > 0 {
		t.Errorf("host name %q, endpoint %+v, ports %v", req.Hostname, e, req.HostConfig.PortBindings)
	}

	const want = "map[com.docker.compose.oneoff:True com.docker.compose.project:shop com.docker.compose.service:web " +
		"com.docker.stack.namespace:shop io.minictl.oneoff:id team:a traefik.enable:false] [A=1 AB=2]"
	if got := fmt.Sprint(req.Labels, req.Env); got != want {
		t.Error(got)
	}

	ports := requestFor(t, api.OneOff{ServicePorts: true}).HostConfig.PortBindings
	if len(ports) != 2 || ports[network.MustParsePort("81/tcp")][0].HostPort != "8081" {
		t.Errorf("--service-ports: %v", ports)
	}
}

func TestOverride(t *testing.T) {
	for want, o := range map[string]api.OneOff{
		`["init"] ["serve"]`: {},
		`["init"] ["sh"]`:    {Command: []string{"sh"}},
		`["sh"] []`:          {Entrypoint: []string{"sh"}},
		`[""] ["ls"]`:        {Entrypoint: []string{}, Command: []string{"ls"}},
	} {
		if req := requestFor(t, o); fmt.Sprintf("%q %q", req.Entrypoint, req.Cmd) != want {
			t.Errorf("%q %q, want %s", req.Entrypoint, req.Cmd, want)
		}
	}

	req := requestFor(t, api.OneOff{Env: []string{"A={{x}}"}, CapAdd: []string{"net_raw"}, Binds: []string{"/tmp:/v0/"}})
	if h := req.HostConfig; !slices.Equal(req.Env, []string{"AB=2", "A={{x}}"}) || len(h.CapDrop)+len(h.Mounts) > 0 || len(h.Binds) != 1 {
		t.Error(req.Env, h.CapDrop, h.Mounts, h.Binds)
	}
}
