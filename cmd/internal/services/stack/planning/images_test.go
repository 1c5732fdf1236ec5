package planning

import (
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

func TestImageTagsCarryOver(t *testing.T) {
	ref := func(tag, id string) string { return tag + "@" + digest.FromString(id).String() }
	then, now := time.Unix(1, 0), time.Unix(2, 0)
	last := &api.ReleaseSpec{Images: []api.ReleaseImage{
		{Ref: ref("same:1", "a"), Since: then, Built: then, Inputs: "i"},
		{Ref: ref("rebuilt:1", "a"), Since: then, Built: then},
		{Ref: ref("back:1", "b"), Since: then},
		{Ref: ref("removed:1", "a"), Since: then},
	}}

	r := api.ReleaseSpec{Images: []api.ReleaseImage{{Ref: ref("rebuilt:1", "b"), Built: now}}}
	for _, image := range []string{ref("same:1", "a"), ref("rebuilt:1", "b"), ref("back:1", "a"), ref("users:1", "a")} {
		var v api.ReleaseService
		v.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image}
		r.Services = append(r.Services, v)
	}

	want := []api.ReleaseImage{{Ref: ref("rebuilt:1", "b"), Since: now, Built: now}, last.Images[0], {Ref: ref("back:1", "a"), Since: now}}
	got := WithImageTags(r, last, now).Images
	if !slices.EqualFunc(got, want, func(a, b api.ReleaseImage) bool { return a.Equal(b) && a.Since.Equal(b.Since) }) {
		t.Errorf("the images are\n%v, want\n%v", got, want)
	}

	if since := WithImageTags(r, last, time.Unix(0, 0)).Images[0].Since; !since.After(then) {
		t.Errorf("with a clock that went back, the new image has its tag since %v", since)
	}
}

func TestSiteDescribesTheServicesThatRunAfterADeploy(t *testing.T) {
	early, late := time.Unix(1, 0), time.Unix(2, 0)
	before, now := api.GivenAttributes{"/key": {UID: true}}, api.GivenAttributes{"/key": {Mode: true}}
	state := stackOf(swarm.TaskStateRunning, want("web"), want("untouched", imageOf("db:1")), want("old", imageOf("old:1")))
	h := records.NewHistory("shop")
	h.TagTimes = map[string]time.Time{"app:1": early, "db:1": late, "old:1": early}
	h.GivenAttributes = map[string]api.GivenAttributes{"web": before, "untouched": before, "old": before}

	for noRecreate, ofWeb := range map[bool]api.GivenAttributes{false: now, true: before} {
		sent := releaseOf(want("web", imageOf("app:2")), want("new", imageOf("db:1")))
		sent.TagTimes = map[string]time.Time{"app:2": late, "db:1": early}
		sent.GivenAttributes = map[string]api.GivenAttributes{"web": now, "untouched": now, "new": now}

		target, err := ResolveTarget(state, h, api.StackDeploy{Spec: sent, Remove: []string{"old"}, Limits: api.DeployLimits{NoRecreate: noRecreate}})
		wanted := api.StackSite{
			TagTimes:        map[string]time.Time{"app:2": late, "db:1": late},
			GivenAttributes: map[string]api.GivenAttributes{"web": ofWeb, "untouched": before, "new": now},
		}
		if err != nil || !target.Release.StackSite.Equal(wanted) {
			t.Errorf("with NoRecreate %v, the site is %+v (%v)", noRecreate, target.Release.StackSite, err)
		}
	}
}
