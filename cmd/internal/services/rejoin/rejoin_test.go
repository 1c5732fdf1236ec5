package rejoin

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run stores a service with one task.
func run(t *testing.T, s store.Store, service, task, node string, desired swarm.TaskState) {
	t.Helper()
	spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
		Image: "busybox", Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: service + "-data", Target: "/data"}},
	}}
	must(t, store.PutJSON(t.Context(), s, nil, map[string]any{
		object.KeyService + service: &object.Service{ID: service, Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: service}}},
		object.KeyTask + task:       &object.Task{ID: task, Service: service, Name: service, Slot: 1, Node: node, Spec: spec, Desired: desired},
	}))
}

func TestPlan(t *testing.T) {
	here, there := memstore.New(), memstore.New()
	for _, s := range []store.Store{here, there} {
		run(t, s, "same", "a", "w", swarm.TaskStateRunning)
	}
	run(t, here, "moved", "b", "w", swarm.TaskStateRunning)
	run(t, there, "moved", "b", "w", swarm.TaskStateShutdown)
	run(t, here, "late", "c", "w", swarm.TaskStateRunning)
	run(t, here, "theirs", "d", "x", swarm.TaskStateRunning)
	run(t, here, "ended", "e", "w", swarm.TaskStateShutdown)

	tasks, err := Running(t.Context(), here, false)
	must(t, err)
	p := Partition{Self: "w", Tasks: tasks, Endpoints: []Endpoint{{"box", "id", "net"}}, HostName: strings.ToUpper}
	lacking, err := Lacking(t.Context(), there, p.Work())
	must(t, err)

	for worker, want := range map[bool][]string{
		true:  {"late.1.c on W dropped", "moved.1.b on W replaced"},
		false: {"late.1.c on W carried", "moved.1.b on W replaced", "theirs.1.d on X carried"},
	} {
		plan := p.Plan(readmit.Preview{Manager: "m", Worker: worker, Merges: !worker, Lacking: lacking})
		text := strings.Join(plan.Summary, "\n")

		var got []string
		for _, r := range plan.Stops {
			if got = append(got, r.Name+" on "+r.Host+" "+string(r.Fate)); !strings.Contains(text, r.Name) {
				t.Errorf("%s is not in:\n%s", r.Name, text)
			}
		}
		if !slices.Equal(got, want) || strings.Contains(text, "box keeps running, but") != worker {
			t.Errorf("worker %v: %q\n%s", worker, got, text)
		}
	}
}

func TestRecord(t *testing.T) {
	before, after := memstore.New(), memstore.New()
	run(t, before, "removed", "a", "w", swarm.TaskStateRunning)
	_, seen, err := before.Range(t.Context(), "", false)
	must(t, err)
	for _, name := range []string{"kept", "late", "later"} {
		run(t, before, name, name, "w", swarm.TaskStateRunning)
	}
	run(t, before, "theirs", "b", "x", swarm.TaskStateRunning)

	run(t, after, "kept", "c", "x", swarm.TaskStateRunning)
	must(t, store.PutJSON(t.Context(), after, nil, map[string]any{keyspace.Takeover: takeover.Record{Decided: map[string]store.Revision{"1": seen}}}))

	path := filepath.Join(t.TempDir(), "dropped.json")
	must(t, os.WriteFile(path, []byte("{"), 0o600))
	must(t, NewRecord(path).Note(t.Context(), before, "w", "1"))

	want := func(epoch, want string) {
		t.Helper()
		must(t, NewRecord(path).check(t.Context(), after, func() string { return epoch }))

		var got []string
		for _, s := range NewRecord(path).Dropped() {
			got = append(append(got, s.Name), s.Volumes...)
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("in epoch %s: %q, want %q", epoch, got, want)
		}
	}
	want("1", "") // the rejoin has failed
	want("2", "late late-data later later-data")

	run(t, after, "late", "d", "x", swarm.TaskStateRunning)
	want("2", "later later-data")
	_, err = after.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyService + "late", Delete: true}}})
	must(t, err)
	want("2", "later later-data")

	must(t, NewRecord(path).Dismiss())
	want("2", "")
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the file stays: %v", err)
	}
}
