package site

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/volume"
)

// hostsNamed returns an empty cluster. The hosts whose names begin with w are workers.
func hostsNamed(names ...string) (present Present) {
	for _, name := range names {
		n := object.Node{Worker: name[0] == 'w'}
		n.ID = "new-" + name
		n.Description.Hostname = name
		n.Status.State = swarm.NodeStateReady
		n.Spec.Availability = swarm.NodeAvailabilityActive
		present.Nodes = append(present.Nodes, n)
	}
	return present
}

func copyOn(host, id string) snapshot.Exported {
	return snapshot.Exported{Host: host, Volumes: []snapshot.ExportedVolume{{Volume: volume.Volume{Name: "data", ID: id}, Size: 100, File: id}}}
}

// lostSite has the managers a and b and the worker w. The service db has the volume data on b.
func lostSite(constraints ...string) *Manifest {
	db := &object.Service{}
	db.SetSpec(swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: "db"},
		Mode:        swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(1))}},
		TaskTemplate: swarm.TaskSpec{
			Placement:     &swarm.Placement{Constraints: constraints},
			ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}},
		},
	})
	return &Manifest{
		Hosts: []Host{
			{ID: "old-a", Name: "a"},
			{ID: "old-b", Name: "b", Labels: map[string]string{"disk": "ssd", "proxy": "off"}},
			{ID: "old-w", Name: "w", Worker: true},
		},
		Services: []*object.Service{db},
		Bindings: []*object.Binding{{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: "old-b", Host: "b", ID: "rows"}},
		Copies:   []snapshot.Exported{copyOn("b", "rows")},
	}
}

func mustPlan(t *testing.T, m *Manifest, present Present, choices Choices) *Plan {
	t.Helper()
	p, err := NewPlan(m, present, choices)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestSuccessors(t *testing.T) {
	small := hostsNamed("x", "y")
	small.Nodes[0].Room = new(int64(99))
	workerNamedB := hostsNamed("b", "x")
	workerNamedB.Nodes[0].Worker = true
	for name, c := range map[string]struct {
		present Present
		chosen  map[string]string
		want    string
	}{
		"same names":                     {hostsNamed("a", "b", "w"), nil, "map[a:a b:b w:w]"},
		"other names":                    {hostsNamed("w2", "x", "y"), nil, "map[a:y b:x w:w2]"},
		"fewer":                          {hostsNamed("x"), nil, "map[a:x b:x w:x]"},
		"room":                           {small, nil, "map[a:x b:y w:x]"},
		"a worker with a manager's name": {workerNamedB, nil, "map[a:x b:x w:b]"},
		"a chosen worker":                {hostsNamed("w2", "x"), map[string]string{"B": "w2"}, "map[a:x b:w2 w:w2]"},
	} {
		if got := fmt.Sprint(mustPlan(t, lostSite(), c.present, Choices{Hosts: c.chosen}).Choices.Hosts); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestConstraintsAndLabelsFollow(t *testing.T) {
	m := lostSite("node.hostname == b", "node.id==old-b", "node.hostname!=a", "node.labels.disk==ssd")
	for want, present := range map[string]Present{
		"[node.hostname == x node.id==new-x node.hostname!=a node.labels.disk==ssd] map[disk:ssd] []":           hostsNamed("x"),
		"[node.hostname == x node.id==new-x node.hostname!=y node.labels.disk==ssd] map[disk:ssd proxy:off] []": hostsNamed("x", "y", "w"),
	} {
		p := mustPlan(t, m, present, Choices{})
		if got := fmt.Sprint(constraintsOf(&p.services[0].Spec), p.nodes[0].Spec.Labels, slices.Sorted(maps.Keys(p.blocked))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestUnmetConstraintIsNamed(t *testing.T) {
	if p := mustPlan(t, lostSite("node.hostname!=a"), hostsNamed("a"), Choices{}); !p.blocked["db"] || !strings.Contains(p.Summary.Notes[0], "db waits") {
		t.Errorf("the restore would wait for db, with the notes %q", p.Summary.Notes)
	}
}

func TestReplicaGetsItsOwnVolume(t *testing.T) {
	m := lostSite()
	m.Copies = slices.Insert(m.Copies, 0, copyOn("w", "namesake"))
	p := mustPlan(t, m, hostsNamed("x"), Choices{})
	if b := p.bindings[0]; len(p.copies) != 1 || b.Node != "new-x" || b.ID != p.copies[0].Volumes[0].ID || !volume.Supersedes(b.ID, "rows") {
		t.Errorf("bound to %+v, and restored %+v", b, p.copies)
	}
	if again := mustPlan(t, m, hostsNamed("b", "x"), p.Choices); !reflect.DeepEqual(again.bindings, p.bindings) {
		t.Errorf("a repeated restore binds to %+v", again.bindings[0])
	}
}

func TestReplicaGetsItsOwnDirectory(t *testing.T) {
	m := lostSite("node.role==manager")
	m.Services[0].Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: "/srv/db/rows", Target: "/data"}}
	m.Bindings = []*object.Binding{{Replica: m.Bindings[0].Replica, Volume: "/srv/db/rows", Node: "old-b", Host: "b", Used: true}}
	m.Copies[0].Volumes[0].BindSource = "/srv/db"

	p := mustPlan(t, m, hostsNamed("a", "b"), Choices{})
	if len(p.bindings) != 1 || p.bindings[0].Node != "new-b" || !p.bindings[0].Used {
		t.Errorf("bound to %+v", p.bindings)
	}
}

func TestReplicaWithoutItsVolumeWaits(t *testing.T) {
	m := lostSite()
	if err := m.Skip("data"); err != nil || len(m.Copies) > 0 {
		t.Fatalf("left %v: %v", m.Copies, err)
	}
	p := mustPlan(t, m, hostsNamed("x"), Choices{})
	p.nodes[0].Identifies = true
	table := volumebinding.New(volumebinding.State{Services: p.services, Nodes: p.nodes, Bindings: p.bindings})
	table.Reconcile(nil)
	if table.Where(p.services[0], volumebinding.Example(p.services[0], 1), time.Hour).Wait == "" {
		t.Error("the scheduler would start db on an empty volume")
	}
}

func TestMigrationDoesNotRunAgain(t *testing.T) {
	m := lostSite()
	db := m.Services[0]
	db.Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	tasks := []*object.Task{{Status: object.Status{State: swarm.TaskStateComplete}}, {Status: object.Status{State: swarm.TaskStateRunning}}}
	if !hasFinished(db, tasks[:1]) || hasFinished(db, tasks) {
		t.Error("want a service to count as finished only while none of its tasks runs")
	}
	m.Finished = []string{"db"}
	if !mustPlan(t, m, hostsNamed("x"), Choices{}).services[0].Stopped {
		t.Error("it would run again")
	}
}

func TestRefusals(t *testing.T) {
	interrupted := Choices{VolumeIDs: map[string]string{}}
	secret := []byte(`{"spec": {"name": "password"}}`)
	m := lostSite()
	m.Records = []Record{{object.KeySecret + "old", secret}}
	for want, change := range map[string]func(*Present){
		"without services":           func(p *Present) { p.Services = map[string]*object.Service{"web": {}} },
		"minictl secret rm password": func(p *Present) { p.Records = []Record{{object.KeySecret + "new", secret}} },
		"make room":                  func(p *Present) { p.Nodes[0].Room = new(int64(99)) },
		"only if you say so":         func(p *Present) { p.Nodes[0].Worker = true },
	} {
		present := hostsNamed("x")
		change(&present)
		if _, err := NewPlan(m, present, interrupted); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestRecordsThatBothClustersHave(t *testing.T) {
	m, present := lostSite(), hostsNamed("x")
	m.Records = []Record{{object.KeyEdge, []byte(`{"ACMEEmail":"old","AccessLog":true}`)}, {"issuer/ca", []byte("old")}, {"alert/ops", []byte("old")}}
	present.Records = []Record{{object.KeyEdge, []byte(`{"ACMEEmail":"new"}`)}, {"issuer/ca", []byte("new")}, {"alert/ops", []byte("new")}}
	present.Kinds = kinds.Table{{Key: "issuer/", Noun: "issuer"}, {Key: "alert/", Noun: "alert", Leave: kinds.Kept}}

	p := mustPlan(t, m, present, Choices{})
	want := []store.Op{{Key: object.KeyEdge, Value: []byte(`{"ACMEEmail":"new","AccessLog":true}`)}, {Key: "issuer/ca", Value: []byte("old")}}
	notes := []string{"The backup replaces this cluster's issuer ca.", "This cluster keeps its own alert ops."}
	if !reflect.DeepEqual(p.writes, want) || !slices.Equal(p.Summary.Notes[:2], notes) {
		t.Errorf("writes %v, with the notes %q", p.writes, p.Summary.Notes)
	}
}

func TestHostnamesFollow(t *testing.T) {
	m := lostSite()
	m.Records = []Record{
		{object.KeyKeptHostname + "db.1", []byte(`{"service":"db","slot":1,"hostname":"one"}`)},
		{object.KeyKeptHostname + "logs.old-b", []byte(`{"service":"logs","global":"old-b","hostname":"two"}`)},
	}

	p := mustPlan(t, m, hostsNamed("a", "b", "w"), Choices{})
	want := []store.Op{
		{Key: object.KeyKeptHostname + "db.1", Value: m.Records[0].Value},
		{Key: object.KeyKeptHostname + "logs.new-b", Value: []byte(`{"service":"logs","global":"new-b","hostname":"two"}`)},
	}
	if !reflect.DeepEqual(p.writes, want) {
		t.Errorf("writes %v, want %v", p.writes, want)
	}
}

func TestExternalShareDoesNotComeBackEmpty(t *testing.T) {
	m := lostSite()
	m.Copies, m.Bindings = nil, nil
	m.Hosts[1].Volumes = []volume.Instance{{Name: "data", Portable: true}}
	if p := mustPlan(t, m, hostsNamed("x"), Choices{}); !p.services[0].Stopped {
		t.Errorf("db would start on a new local volume, with the notes %q", p.Summary.Notes)
	}
}

func TestRehearsalSkipsServicesThatBypassTheFirewall(t *testing.T) {
	for network, bypasses := range map[string]bool{"host": true, "lan": true, "app": false, "bridge": false} {
		m := lostSite()
		m.Services[0].Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: network}}
		m.Records = []Record{
			{keyspace.PerHostNetworkPrefix + "1", []byte(`{"name":"lan","driver":"macvlan"}`)},
			{keyspace.NetworkPrefix + "2", []byte(`{"name":"app","driver":"overlay"}`)},
		}

		if p := mustPlan(t, m, hostsNamed("x"), Choices{Rehearsal: true}); len(p.services) != 1 {
			t.Errorf("on %s, db is left out although the outside is allowed", network)
		}
		p := mustPlan(t, m, hostsNamed("x"), Choices{Rehearsal: true, BlocksOutside: true})
		isLeftOut := len(p.services) == 0
		if isNamed := strings.Contains(p.Summary.Notes[0], "network "+network); isLeftOut != bypasses || isNamed != bypasses {
			t.Errorf("on %s, it restores %q, with the notes %q", network, p.Summary.Services, p.Summary.Notes)
		}
	}
}

func TestSkippedServiceLeavesTheReleases(t *testing.T) {
	m := lostSite()
	release := object.Release{Stack: "app", Number: 1}
	release.Services = []api.ReleaseService{{Spec: m.Services[0].Spec}, {Spec: api.CloneSpec(m.Services[0].Spec)}}
	release.Services[1].Spec.Name = "web"
	put, err := object.Pack(object.ReleaseKey("app", 1), &release)
	if err != nil {
		t.Fatal(err)
	}
	m.Records = []Record{{put.Key, put.Value}}
	if err := m.Skip("db"); err != nil {
		t.Fatal(err)
	}

	restored, err := object.Unpack[object.Release](mustPlan(t, m, hostsNamed("x"), Choices{}).writes[0].Value)
	if err != nil || restored.Service("db") != nil || restored.Service("web") == nil {
		t.Errorf("a rollback would run %+v: %v", restored, err)
	}
}

func TestLostHostsKeepTheirLogins(t *testing.T) {
	m := lostSite()
	m.Hosts[1].Labels[api.LabelSSH] = "ssh://root@b"
	p := mustPlan(t, m, hostsNamed("a", "b", "w"), Choices{})
	if !slices.Contains(p.Summary.Lost, api.LostHost{ID: "old-b", Name: "b", Login: "ssh://root@b"}) {
		t.Errorf("the lost hosts are %+v", p.Summary.Lost)
	}
	if login := p.nodes[1].Spec.Labels[api.LabelSSH]; login != "" {
		t.Errorf("the successor has the login %s", login)
	}
}
