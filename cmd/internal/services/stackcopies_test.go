package services_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// copier names each copy after the version that runs meanwhile. A pause of one nanosecond is too short for it.
type copier struct{ s *simulation }

func (copier) VolumeCopy(context.Context, api.VolumeCopyRequest, api.Progress) error { return nil }

func (c copier) VolumeCopyStatus(context.Context) (all []api.VolumeCopyStatus, _ error) {
	for _, h := range c.s.hosts {
		for _, name := range h.disk.names() {
			all = append(all, api.VolumeCopyStatus{Volume: name, Host: h.cfg.Name})
		}
	}
	return all, nil
}

func (c copier) CopyBeforeRelease(ctx context.Context, schedules []object.Schedule) ([]api.VolumeCopy, error) {
	if schedules[0].MaxPause == time.Nanosecond {
		return nil, errors.New("the pause is too short")
	}
	sleep(ctx, 10*time.Second)
	versions := slices.Compact((&application{s: c.s}).servers())
	return []api.VolumeCopy{{Volume: schedules[0].Volume, ID: "of-" + strings.Join(versions, "+")}}, nil
}

// releaseWithData is appRelease with the service app_idle, whose volume is copied at an interval. With 0 it lacks both.
func releaseWithData(version string, every time.Duration) *api.ReleaseSpec {
	release := appRelease(version)
	release.Schedules = []api.CopySchedule{}
	if every != 0 {
		writer := idle(version)
		writer.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
		release.Services = append(release.Services, api.ReleaseService{Spec: writer})
		release.Schedules = []api.CopySchedule{{Volume: "data", Every: every, Stack: "app"}}
	}
	return release
}

func TestSchedulesArePartOfTheRelease(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		withoutKey := releaseWithData("1", time.Hour)
		withoutKey.Schedules = []api.CopySchedule{}
		ofEarlierClient := releaseWithData("1", time.Hour)
		ofEarlierClient.Schedules = nil

		for _, step := range []struct {
			name  string
			req   api.StackDeploy
			state api.ReleaseState
			want  time.Duration
		}{
			{"the first deploy", api.StackDeploy{Spec: releaseWithData("1", time.Hour)}, api.ReleaseDeployed, time.Hour},
			{"a failed one", api.StackDeploy{Spec: releaseWithData("2-unmigrated", time.Minute)}, api.ReleaseRolledBack, time.Hour},
			{"an earlier client's", api.StackDeploy{Spec: ofEarlierClient}, api.ReleaseDeployed, time.Hour},
			{"one without the service", api.StackDeploy{Spec: releaseWithData("1", 0)}, api.ReleaseDeployed, time.Hour},
			{"pruning", api.StackDeploy{Spec: releaseWithData("1", 0), Remove: []string{"app_idle"}}, api.ReleaseDeployed, 0},
			{"a rollback", api.StackDeploy{}, api.ReleaseDeployed, time.Hour},
			{"removing the key", api.StackDeploy{Spec: withoutKey}, api.ReleaseDeployed, 0},
		} {
			a.ends(a.submit(step.req), step.state, "1")
			var got object.Schedule
			_, err := store.GetJSON(t.Context(), a.manager().control.Store, object.KeySchedule+"data", store.ReadFromLeader, &got)
			if err != nil || got.Every != step.want {
				t.Fatalf("after %s, the interval is %s, want %s: %v", step.name, got.Every, step.want, err)
			}
		}
	})
}

func TestReleaseTakesACopyFirst(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		wantText := func(lines []string, want string) {
			t.Helper()
			if !strings.Contains(strings.Join(lines, "\n"), want) {
				t.Errorf("got %q, want %q", lines, want)
			}
		}
		plan := func(spec *api.ReleaseSpec) api.StackPlan {
			plan, err := a.manager().stacks.StackDeploy(t.Context(), "app", api.StackDeploy{Spec: spec, DryRun: true})
			if err != nil {
				t.Fatal(err)
			}
			return plan
		}

		a.ends(a.submit(api.StackDeploy{Spec: releaseWithData("1", time.Hour)}), api.ReleaseDeployed, "1")
		b := object.Binding{Replica: object.Replica{Service: "earlier", Slot: 1}, Volume: "data", ID: "x"}
		if err := store.PutJSON(t.Context(), a.manager().control.Store, nil, map[string]any{b.Key(): b}); err != nil {
			t.Fatal(err)
		}
		a.pass(time.Second)

		scaled := releaseWithData("1", time.Hour)
		scaled.Services[1].Spec.Mode.Replicated.Replicas = new(uint64(3))
		if got := plan(scaled).CopyFirst; len(got) > 0 {
			t.Errorf("scaling copies %v", got)
		}
		onlyMigrates := appRelease("2")
		wantText(plan(onlyMigrates).CopyFirst, "data")

		number := a.submit(api.StackDeploy{Spec: releaseWithData("2-crashing", time.Hour)})
		a.pass(time.Second)
		leader := a.leader()
		leader.kill()
		a.pass(10 * time.Second)
		leader.boot()
		a.ends(number, api.ReleaseRolledBack, "1")
		wantText(a.stack().Rollout.Warnings, "minictl volume restore data --at of-1")

		a.ends(a.submit(api.StackDeploy{Spec: releaseWithData("3", time.Hour)}), api.ReleaseDeployed, "3")
		wantText(plan(nil).Notes, "minictl volume restore data --at of-1")

		uncopied := releaseWithData("4", time.Hour)
		uncopied.Schedules[0].MaxPause = time.Nanosecond
		a.ends(a.submit(api.StackDeploy{Spec: uncopied}), api.ReleaseRolledBack, "3")
		wantText([]string{a.stack().Rollout.Error}, "--skip-copy")
		a.ends(a.submit(api.StackDeploy{Spec: uncopied, SkipCopy: true}), api.ReleaseDeployed, "4")
		wantText(plan(nil).Notes, "has written to volume data is not rolled back")

		uncopiedNumber := a.stack().Current().Number
		a.ends(a.submit(api.StackDeploy{Spec: releaseWithData("5", time.Hour)}), api.ReleaseDeployed, "5")
		a.ends(a.submit(api.StackDeploy{To: uncopiedNumber}), api.ReleaseRolledBack, "5")
		wantText([]string{a.stack().Rollout.Error}, "--skip-copy")
		a.ends(a.submit(api.StackDeploy{To: uncopiedNumber, SkipCopy: true}), api.ReleaseDeployed, "4")
	})
}
