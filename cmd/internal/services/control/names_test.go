package control

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// aliased returns a service of a stack on the network shop.
func aliased(stack, name string, aliases ...string) swarm.ServiceSpec {
	s := web()
	s.Name, s.Labels = stack+"_"+name, map[string]string{api.LabelStack: stack}
	s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop", Aliases: aliases}}
	return s
}

func storedService(t *testing.T, c *Control, name string) *object.Service {
	t.Helper()
	s, err := serviceKind.one(t.Context(), c.records(), name)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func wantRedis(t *testing.T, c *Control, when, want string) {
	t.Helper()
	services, err := object.Services(t.Context(), c.Store, store.ReadLocal)
	if got := naming.NewTable(services).Lookup("", []naming.Network{{ID: "net1"}}, "redis").Chosen.Service; err != nil || got != want {
		t.Errorf("%s, redis means %q, want %s: %v", when, got, want, err)
	}
}

func TestNameStaysWithItsFirstStack(t *testing.T) {
	c := newControl(t)
	mustApply(t, c, aliased("old", "db"), aliased("shared", "db", "redis"), aliased("acme", "db", "redis"), aliased("old", "db", "redis"))
	wantRedis(t, c, "after an older service has added it", "shared_db")

	mustApply(t, c, aliased("shared", "db", "cache", "redis"))
	wantRedis(t, c, "after an update", "shared_db")

	mustApply(t, c, aliased("shared", "next", "redis"))
	if err := c.ServiceRemove(t.Context(), "shared_db"); err != nil {
		t.Fatal(err)
	}
	wantRedis(t, c, "after a move within the stack", "shared_next")

	mustApply(t, c, aliased("shared", "next"))
	failed := storedService(t, c, "shared_next")
	failed.SetSpec(*failed.Previous) // as the leader does
	put(t, c, object.KeyService+failed.ID, failed)
	wantRedis(t, c, "after the leader's rollback", "shared_next")

	mustApply(t, c, aliased("shared", "next"))
	apply(t, c, aliased("shared", "next"), api.ServiceOptions{Rollback: "previous"})
	wantRedis(t, c, "after a user's rollback of an unfinished update", "shared_next")

	mustApply(t, c, aliased("shared", "next"))
	finished := storedService(t, c, "shared_next")
	finished.Update.State = swarm.UpdateStateCompleted
	put(t, c, object.KeyService+finished.ID, finished)
	wantRedis(t, c, "once it is given up", "acme_db")

	mustApply(t, c, aliased("shared", "next", "redis"))
	wantRedis(t, c, "after its return", "acme_db")
}

func TestClaimsSurviveARestoreButNoMerge(t *testing.T) {
	lost := newControl(t)
	mustApply(t, lost, aliased("shared", "db", "redis"), aliased("acme", "db", "redis"))

	restored, merged := newControl(t), newControl(t)
	for _, name := range []string{"acme_db", "shared_db"} {
		if err := merged.keep(t.Context(), storedService(t, lost, name)); err != nil {
			t.Fatal(err)
		}

		saved := storedService(t, lost, name)
		saved.Spec.TaskTemplate.Networks[0].Target = "shop"
		saved.RetargetClaims("net1", "shop")
		if err := restored.Recreate(t.Context(), saved); err != nil {
			t.Fatal(err)
		}
	}
	wantRedis(t, restored, "after a restore", "shared_db")
	wantRedis(t, merged, "after a merge into a cluster that has the name", "acme_db")
}
