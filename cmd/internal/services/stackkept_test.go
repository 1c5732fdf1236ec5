package services_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// TestRollbackKeepsAnUpgradedDatabase has releases upgrade a database and then fail in another service, while the leader dies.
func TestRollbackKeepsAnUpgradedDatabase(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		deploy := func(version, databaseImage string) int {
			db := idle("1")
			db.Name = "app_db"
			db.Mode.Replicated.Replicas = new(uint64(1))
			db.UpdateConfig.Order = swarm.UpdateOrderStopFirst
			db.TaskTemplate.ContainerSpec.Image = databaseImage
			db.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: "/srv/data", Target: "/data"}}

			release := appRelease(version)
			release.Services[0].DependsOn = []api.Dependency{{Service: db.Name, Condition: api.ConditionHealthy, Required: true}}
			release.Services = slices.Insert(release.Services, 0, api.ReleaseService{Spec: db})
			return a.submit(api.StackDeploy{Spec: release})
		}
		wantImage := func(image string) {
			t.Helper()
			db, err := a.manager().control.ServiceInspect(t.Context(), "app_db", false)
			if err != nil || db.Spec.TaskTemplate.ContainerSpec.Image != image {
				t.Fatalf("the database is %+v, want %s: %v", db.Spec.TaskTemplate.ContainerSpec, image, err)
			}
		}

		a.mu.Lock()
		a.migrated["1"] = true // the database comes before the migration
		a.mu.Unlock()
		a.ends(deploy("1", "old-db:1"), api.ReleaseDeployed, "1")

		number := deploy("2-crashing", "new-db:1")
		a.until("rollback", func() bool { return a.stack().Rollout.State != api.ReleaseDeploying })
		leader := a.leader()
		leader.kill()
		a.pass(10 * time.Second)
		leader.boot()
		a.ends(number, api.ReleaseRolledBack, "1")
		wantImage("new-db:1")
		r := a.stack().Rollout
		if !slices.Equal(r.Kept, []string{"app_db"}) || !strings.Contains(strings.Join(r.DataWarnings, " "), "keeps the image") {
			t.Errorf("the rollout ends as %+v", r)
		}

		a.ends(deploy("3-crashing", "new-db:1"), api.ReleaseRolledBack, "1")
		wantImage("new-db:1")

		a.ends(a.submit(api.StackDeploy{To: 1}), api.ReleaseDeployed, "1")
		wantImage("old-db:1")
	})
}
