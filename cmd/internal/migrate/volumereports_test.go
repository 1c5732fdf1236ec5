package migrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

func TestVolumeReportsAreConverted(t *testing.T) {
	const current = `{"copies":[{"name":"data","id":"1"}]}`
	got, _ := migrateRecords(t, convertVolumeReports, map[string]string{
		"task-volumes/old": `["data","logs"]`, "task-volumes/empty": `[]`, "task-volumes/damaged": `[`,
		"task-volumes/new": `["data"]`, "task-storage/new": current,
	})
	wantTrees(t, got, map[string]string{"task-storage/old": `{"copies":[{"name":"data"},{"name":"logs"}]}`, "task-storage/new": current})
}

// The replica has last run on host a, which is down. Host b has another volume of that name.
func TestReplicaStaysWithAConvertedReport(t *testing.T) {
	records, _ := migrateRecords(t, convertVolumeReports, map[string]string{
		"task-volumes/a": `["data"]`, "task-storage/b": `{"copies":[{"name":"data","id":"other"}]}`,
	})
	view := object.NewView()
	for key, value := range records {
		if _, err := view.Apply([]store.Event{{Pair: store.Pair{Key: key, Value: []byte(value)}}}); err != nil {
			t.Fatal(err)
		}
	}
	nodes := view.Nodes([]object.Node{
		{Node: swarm.Node{ID: "a", Status: swarm.NodeStatus{State: swarm.NodeStateDown}}},
		{Node: swarm.Node{ID: "b", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}},
	})

	service := &object.Service{ID: "1"}
	service.Spec.Name = "db"
	service.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(2))}
	service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}}
	ended := volumebinding.Example(service, 1)
	ended.Service, ended.Node, ended.Desired = "1", "a", swarm.TaskStateShutdown
	ended.Status = object.Status{Node: "a", State: swarm.TaskStateFailed, Started: time.Now()}

	table := volumebinding.New(volumebinding.State{Services: []*object.Service{service}, Nodes: nodes})
	table.Reconcile([]*object.Task{ended})
	successor := volumebinding.Example(service, 1)
	if verdict := table.Where(service, successor, time.Hour); !verdict.Allow(nodes[0]) || verdict.Allow(nodes[1]) {
		t.Errorf("the replica may leave its data: %+v", verdict)
	}
	if _, isKnown := table.Identities(service, successor); isKnown {
		t.Error("the replica may start before its host has identified the volume")
	}
}
