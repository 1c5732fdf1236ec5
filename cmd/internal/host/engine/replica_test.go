package engine_test

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
)

// replicaHost is host2 of a cluster of two hosts.
type replicaHost struct {
	*hosttest.Host
	t *testing.T
}

func newReplicaHost(t *testing.T) replicaHost {
	hosts, _ := hosttest.NewCluster(t, 2)
	return replicaHost{hosts[1], t}
}

func (h replicaHost) put(key string, value any) {
	h.t.Helper()
	op, err := object.Put(key, value)
	if err == nil {
		_, err = h.Cluster.Store().Txn(h.t.Context(), store.Txn{Then: []store.Op{op}})
	}
	if err != nil {
		h.t.Fatal(err)
	}
	h.Directory.Load(h.t.Context(), slog.New(slog.DiscardHandler), h.Cluster.Store())
}

// addReplica adds the container of a task named PROJECT_SERVICE.PLACE.ID, with the labels that an agent gives it.
func (h replicaHost) addReplica(taskName string, status mobycontainer.ContainerState) *inventory.Container {
	parts := strings.Split(taskName, ".")
	project, service, _ := strings.Cut(parts[0], "_")

	c := h.AddContainer(h.t, taskName)
	c.Spec().Config.Cmd = []string{"true"}
	c.Spec().Config.Labels = map[string]string{
		api.LabelOwnNames: "true", api.LabelComposeProject: project, api.LabelComposeService: service,
		object.LabelService: parts[0], object.LabelServiceName: parts[0], object.LabelTaskName: taskName, object.LabelTaskID: parts[2],
	}
	c.Edit(func(s *state.Status) { s.State = status })
	return c
}

// wantResolved checks which container a name leads to, and that ps filters by the same rule. want is nil for none.
func (h replicaHost) wantResolved(name string, want *inventory.Container) {
	h.t.Helper()
	got, err := h.Containers.Find(name)
	if got != want || want == nil && !errdefs.IsNotFound(err) {
		h.t.Errorf("%s does not resolve as expected: %v", name, err)
	}

	filter := api.Filters{"name": {"^/" + name + "$": true}}
	list, err := h.Engine.Inspector.ContainerList(h.t.Context(), api.ListOptions{All: true, Filters: filter})
	isAsWanted := want == nil && len(list) == 0 || want != nil && len(list) == 1 && list[0].ID == want.ID && len(list[0].Names) == 1
	if err != nil || !isAsWanted {
		h.t.Errorf("ps --filter name=%s: %+v, %v", name, list, err)
	}
}

func TestComposeNameLeadsToCurrentContainer(t *testing.T) {
	h := newReplicaHost(t)
	created := h.addReplica("shop_db.1.created", mobycontainer.StateCreated)
	h.wantResolved("shop-db-1", created)

	now := time.Now()
	for i, task := range []string{"earlier", "later"} {
		exited := h.addReplica("shop_db.1."+task, mobycontainer.StateExited)
		outlasts := time.Duration(i) * time.Hour // as a replica outlasts a successor that has failed
		exited.Edit(func(s *state.Status) { s.StartedAt, s.FinishedAt = now.Add(-outlasts), now.Add(outlasts) })
		h.wantResolved("shop-db-1", exited)
	}

	old := h.addReplica("shop_db.1.old", mobycontainer.StateRunning)
	h.wantResolved("shop-db-1", old)

	old.Edit(func(s *state.Status) { s.Serves = &state.Service{} })
	next := h.addReplica("shop_db.1.next", mobycontainer.StateRunning)
	next.Edit(func(s *state.Status) { s.StartedAt = now })
	h.wantResolved("shop-db-1", old)
	h.wantResolved("shop_db_1", old)
	h.wantResolved("shop-db-2", nil)

	h.wantResolved("shop-db-1", h.AddContainer(t, "shop-db-1"))
}

func TestComposeNamesOfJobsAndGlobalServices(t *testing.T) {
	h := newReplicaHost(t)
	job := object.Service{ID: "shop_job"}
	job.Spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
	h.put(object.KeyService+job.ID, job)
	h.wantResolved("shop-job-1", h.addReplica("shop_job.host2.first", mobycontainer.StateExited))
	h.wantResolved("shop-job-2", h.addReplica("shop_job.1.second", mobycontainer.StateExited))

	h.put(object.KeyTask+"there", object.Task{ID: "there", Service: "shop_agent", Node: "host1"})
	agent := h.addReplica("shop_agent.host2.here", mobycontainer.StateRunning)
	h.wantResolved("shop-agent-host2", agent)
	h.wantResolved("shop-agent-2", agent)
	h.wantResolved("shop-agent-1", nil)
}

// Programs find their own container by their host name.
func TestKeptHostnameLeadsToContainer(t *testing.T) {
	h := newReplicaHost(t)
	kept := h.addReplica("shop_mq.1.task", mobycontainer.StateRunning)
	kept.Spec().Config.Labels[object.LabelHostname] = "0123456789ab"
	h.wantResolved("0123456789ab", kept)
	h.wantResolved("shop-mq-1", kept)
}

func TestComposeNamesThatDoNotResolve(t *testing.T) {
	h := newReplicaHost(t)
	ofSwarm := h.addReplica("shop_swarm.1.task", mobycontainer.StateRunning)
	delete(ofSwarm.Spec().Config.Labels, api.LabelOwnNames)
	h.wantResolved("shop-swarm-1", nil)

	h.put(object.KeyTask+"old", object.Task{ID: "old", Service: "shop_db", Slot: 1, Node: "host2", Desired: swarm.TaskStateShutdown})
	h.wantResolved("shop-db-1", h.addReplica("shop_db.1.old", mobycontainer.StateExited))
	h.put(object.KeyTask+"moved", object.Task{ID: "moved", Service: "shop_db", Slot: 1, Node: "host1", Desired: swarm.TaskStateRunning})
	h.wantResolved("shop-db-1", nil)

	h.addReplica("my_shop-db.1.one", mobycontainer.StateRunning)
	h.addReplica("my-shop_db.1.other", mobycontainer.StateRunning)
	if _, err := h.Containers.Find("my-shop-db-1"); !errdefs.IsInvalidArgument(err) {
		t.Errorf("a name of two replicas: %v", err)
	}
}

func TestEventsAreFilteredByComposeName(t *testing.T) {
	h := newReplicaHost(t)
	received, err := h.Events.Events(t.Context(), "1", "", api.Filters{"container": {"shop-db-2": true, "last": true}})
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"shop_db.1.task", "shop_db.2.task"} {
		attributes := h.addReplica(name, mobycontainer.StateRunning).Spec().Config.Labels
		attributes["name"] = name
		h.Events.Publish(events.Message{Type: events.ContainerEventType, Actor: events.Actor{ID: name, Attributes: attributes}})
	}
	h.Events.Publish(events.Message{Type: events.ContainerEventType, Actor: events.Actor{ID: "last"}})
	if first := <-received.Messages; first.Actor.ID != "shop_db.2.task" {
		t.Errorf("the first event is of %s", first.Actor.ID)
	}
}

func TestComposeReplicaShowsPortsOfService(t *testing.T) {
	h := newReplicaHost(t)
	web := object.Service{ID: "shop_web"}
	web.Endpoint.Ports = []api.ServicePort{{PortConfig: swarm.PortConfig{TargetPort: 80, PublishedPort: 8080}}}
	h.put(object.KeyService+web.ID, web)

	running := h.addReplica("shop_web.1.task", mobycontainer.StateRunning)
	h.addReplica("shop_web.2.task", mobycontainer.StateExited)
	ofSwarm := h.addReplica("shop_web.3.task", mobycontainer.StateRunning)
	delete(ofSwarm.Spec().Config.Labels, api.LabelOwnNames)

	forClients, port := h.Engine.Inspector.WithServicePorts(), network.MustParsePort("80/tcp")
	is8080 := func(b network.PortBinding) bool { return b.HostPort == "8080" }
	for name, want := range map[string]struct{ isRequested, isOpen bool }{
		"shop-web-1": {true, true}, "shop-web-2": {true, false}, ofSwarm.ID: {false, false},
	} {
		c, err := forClients.ContainerInspect(t.Context(), name, false)
		if err != nil {
			t.Fatal(err)
		}
		requested, open := c.HostConfig.PortBindings[port], c.NetworkSettings.Ports[port]
		if slices.ContainsFunc(requested, is8080) != want.isRequested || slices.ContainsFunc(open, is8080) != want.isOpen {
			t.Errorf("%s has requested %v, and has %v open", name, requested, open)
		}
	}

	list, err := forClients.ContainerList(t.Context(), api.ListOptions{All: true, Filters: api.Filters{"publish": {"8080": true}}})
	if err != nil || len(list) != 1 || list[0].ID != running.ID || list[0].Ports[0].PublicPort != 8080 {
		t.Errorf("ps --filter publish=8080: %+v, %v", list, err)
	}

	// The agent would report these ports as the task's own, and a start would bind them.
	c, err := h.Engine.Inspector.ContainerInspect(t.Context(), running.ID, false)
	if err != nil || len(c.NetworkSettings.Ports) > 0 || len(running.Spec().HostConfig.PortBindings) > 0 {
		t.Errorf("the daemon itself sees the service's ports: %+v, %v", c, err)
	}
}

// The agent gives a replica its networks by ID.
func TestStoppedContainerShowsItsNetworkByName(t *testing.T) {
	hosts, overlay := hosttest.NewCluster(t, 1)
	c := replicaHost{hosts[0], t}.addReplica("shop_db.1.a", mobycontainer.StateExited)
	c.EditSpec(func(s *container.Spec) { s.Networks = map[string]*network.EndpointSettings{overlay: {}} })

	list, err := hosts[0].Engine.Inspector.ContainerList(t.Context(), api.ListOptions{All: true})
	if err != nil {
		t.Fatal(err)
	}
	if networks := list[0].NetworkSettings.Networks; len(networks) != 1 || networks["ov"] == nil {
		t.Errorf("the networks are %v", networks)
	}
}
