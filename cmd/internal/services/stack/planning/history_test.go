package planning

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// recorded returns a stack whose history has a release for each "IMAGE STATE". Each release has a secret named after its image.
// An image that an earlier release has is a rollback to that.
func recorded(deploys ...string) (*State, *records.History) {
	s, h, numbers := &State{Name: "shop"}, &records.History{}, map[string]int{}
	for _, d := range deploys {
		ref, state, _ := strings.Cut(d, " ")
		web := want("web", imageOf(ref))
		web.Spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretName: ref}}
		labels := map[string]string{api.LabelStack: "shop", api.LabelDeploy: api.RoleFile}
		s.Secrets = append(s.Secrets, SecretOrConfig{ref, swarm.Annotations{Name: ref, Labels: labels}})

		numbers[ref] = h.AddRelease(api.Release{State: api.ReleaseDeploying, From: numbers[ref]}, releaseOf(web))
		h.Rollout = &api.StackRollout{Release: numbers[ref]}
		h.SetRolloutState(api.ReleaseState(state))
	}
	return s, h
}

func TestWhereARollbackGoes(t *testing.T) {
	for deploys, want := range map[string]string{
		"a deployed":                          "",
		"a failed":                            "",
		"a deployed,b deployed":               "a",
		"a deployed,b deploying":              "a",
		"a deployed,b failed":                 "a",
		"a deployed,b rolled back":            "",
		"a deployed,b deployed,c rolled back": "a",
		"a deployed,b superseded,c deployed":  "a",
		"a deployed,b deployed,a deploying":   "a",
		"a deployed,b deployed,a deployed":    "b",
	} {
		_, h := recorded(strings.Split(deploys, ",")...)
		to := ""
		if r := h.RollbackTarget(); r != nil {
			to = h.Specs[r.Number].Services[0].Spec.TaskTemplate.ContainerSpec.Image
		}
		if to != want {
			t.Errorf("after %s, a rollback goes to %q, want %q", deploys, to, want)
		}
	}
}

func TestFailuresCrowdOutNoRelease(t *testing.T) {
	var deploys []string
	for i := range 40 {
		deploys = append(deploys, fmt.Sprint(i, map[bool]string{true: " deployed", false: " rolled back"}[i < 12]))
	}

	s, h := recorded(deploys...)
	if len(h.Releases) != 2*api.ReleasesKept || len(h.Specs) != api.ReleasesKept || h.Releases[0].Number != 3 || h.LatestRelease().Number != 40 {
		t.Errorf("%d specs of %+v", len(h.Specs), h.Releases)
	}

	s.Secrets = append(s.Secrets, SecretOrConfig{"the user's", want("own").Spec.Annotations})
	if g := FindGarbage(s, h).Secrets; len(g) != 30 || !slices.Equal(g[:3], []string{"0", "1", "12"}) {
		t.Errorf("the garbage is %v", g)
	}
}

// A deploy without a profile leaves its service running, so going back to that deploy must too.
func TestReleaseHasWhatItLeavesRunning(t *testing.T) {
	with := releaseOf(want("debug", after("web", "service_started")), want("web"))
	with.Services[0].HasGivenConstraints = true
	s := stackOf(swarm.TaskStateRunning, want("debug"), want("old"), want("web"))

	if without := withUntouchedServices(s, *releaseOf(want("web")), []string{"old"}, with); !sameRelease(with, without) {
		t.Errorf("the release has %+v", without.Services)
	}
}

// What a superseded release has brought is undone with the next, which has not touched it.
func TestRollbackReturnsToLastSuccessfulRelease(t *testing.T) {
	lastDeployed := releaseOf(want("api"), want("gone"), want("web"))
	s := stackOf(swarm.TaskStateRunning, want("api", imageOf("app:2")), want("new"), want("web"))

	p := NewPlan(s, releaseOf(want("web", imageOf("app:3"))), nil).WithInheritedServices(s, lastDeployed)
	back, r := newRollbackPlan(s, p, lastDeployed), NewRollout(p, nil)
	r.ProgressOf("web").Begun = true
	s.storeService(p[0].ReleaseService)

	var got []string
	for _, st := range back.Steps(s, r) {
		got = append(got, fmt.Sprint(st.Action, " ", st.Spec.Name, " ", st.Spec.TaskTemplate.ContainerSpec.Image))
	}
	if want := "update api app:1, create gone app:1, update web app:1, remove new app:1"; strings.Join(got, ", ") != want {
		t.Errorf("the rollback is %q, want %s", got, want)
	}
}

func TestRollbackSaysThatAOneShotIsNotRun(t *testing.T) {
	s := stackOf(swarm.TaskStateComplete, want("migrate", noRestart, imageOf("app:2")))
	r, _ := withOneShotsStopped(s, releaseOf(want("migrate", noRestart)))

	why := NewPlan(s, r, nil)[0].Reasons
	if want := []string{"~ image: app:2 → app:1", "it is a one-shot service, and is not run"}; !slices.Equal(why, want) {
		t.Errorf("the plan says %q", why)
	}
}

// A user of the API can send any release. Whatever is accepted can be planned.
func FuzzRelease(f *testing.F) {
	for _, r := range []*api.ReleaseSpec{releaseOf(want("web", publishes(80), after("web", "")), want("init", job)), releaseOf(api.ReleaseService{})} {
		text, _ := json.Marshal(r)
		f.Add(string(text))
	}
	f.Add(`{"services": [{"spec": {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Secrets": [null]}}}}]}`)
	f.Add(`{"services": [{"spec": {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Configs": [null]}}}}]}`)

	f.Fuzz(func(_ *testing.T, text string) {
		var release api.ReleaseSpec
		if json.Unmarshal([]byte(text), &release) == nil && !slices.ContainsFunc(release.Services, IsMalformed) {
			s, h := stackOf(swarm.TaskStateRunning, want("web")), records.NewHistory("shop")
			h.AddRelease(api.Release{State: api.ReleaseDeployed}, &release)
			p := NewPlan(s, h.LastDeployedSpec(), nil)
			r := NewRollout(p, nil)
			r.Observe(s, time.Time{})
			newRollbackPlan(s, p, s.RunningRelease()).Steps(s, r)
			FindGarbage(s, h)
		}
	})
}
