package members_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/members"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func (c *firm) Remove(context.Context, string, bool) error { return errFirm{} }

// holding returns the host a, in a cluster with these objects and other members.
func holding(t *testing.T, objects map[string]any, others ...cluster.Member) *members.Members {
	t.Helper()
	st := memstore.New()
	if err := store.PutJSON(t.Context(), st, nil, objects); err != nil {
		t.Fatal(err)
	}

	h := hosttest.New(t, st, "a")
	c := &firm{Cluster: h.Cluster}
	c.Hosts = append([]cluster.Member{{Node: c.Node, State: cluster.Up}}, others...)
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Membership = c })
	return h.Members
}

// needsForce checks that a command is refused with the given words, and goes ahead when forced.
func needsForce(t *testing.T, words string, run func(ctx context.Context, force bool) error) {
	t.Helper()
	if err := run(t.Context(), false); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), words) {
		t.Errorf("%v, want %s", err, words)
	}
	if err := run(t.Context(), true); !errors.Is(err, errFirm{}) {
		t.Errorf("with force: %v", err)
	}
}

func TestLastHostKeepsServices(t *testing.T) {
	db := swarm.Annotations{Name: "db"}
	ms := holding(t, map[string]any{
		object.KeyService + "1": object.Service{Spec: swarm.ServiceSpec{Annotations: db}},
		object.KeySecret + "1":  object.Secret{Spec: swarm.SecretSpec{Annotations: db}},
		object.KeyConfig + "1":  object.Config{Spec: swarm.ConfigSpec{Annotations: db}},
	})

	needsForce(t, "services, secrets and configs would be lost.\nAdd --force to remove them and stop their containers, or remove them first:\n"+
		"    minictl service rm db; minictl secret rm db; minictl config rm db",
		ms.ClusterLeave)
}

func dbMounting(volume string) object.Service {
	db := object.Service{Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "db"}}}
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: volume}}}
	return db
}

// An evacuation does nothing about a volume that its service no longer mounts, so the refusal must not advise one.
func TestDownHostWithFormerData(t *testing.T) {
	b := object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "old", Node: "b", ID: "1"}
	ms := holding(t, map[string]any{object.KeyService + "1": dbMounting("new"), b.Key(): b}, cluster.Member{Node: cluster.Node{ID: "b"}})

	remove := func(ctx context.Context, force bool) error { return ms.NodeRemove(ctx, "b", force) }
	needsForce(t, "the former data of db.1, in old.\n", remove)
}

func TestHostWithDataStays(t *testing.T) {
	objects := map[string]any{object.KeyService + "1": dbMounting("pg")}
	for node, r := range map[string]object.Replica{"a": {Service: "db", Slot: 1}, "b": {Service: "db", Slot: 2}, "c": {Service: "removed"}} {
		for _, volume := range []string{"pg", "wal"} {
			b := object.Binding{Replica: r, Volume: volume, Node: node, ID: "1"}
			objects[b.Key()] = b
		}
	}
	ms := holding(t, objects, cluster.Member{Node: cluster.Node{ID: "b"}}, cluster.Member{Node: cluster.Node{ID: "c"}})

	needsForce(t, "of db.1.\nMove the data first, while that host is up:\n    minictl volume move --from ", ms.ClusterLeave)
	needsForce(t, " pg wal HOST\n", ms.ClusterLeave)

	removeDownHost := func(ctx context.Context, force bool) error { return ms.NodeRemove(ctx, "b", force) }
	needsForce(t, "is down, and has the data of db.2.\n", removeDownHost)
	needsForce(t, "\n    minictl node evacuate ", removeDownHost)
	if err := ms.NodeRemove(t.Context(), "c", false); !errors.Is(err, errFirm{}) {
		t.Errorf("with the data of a removed service: %v", err)
	}
}
