package control

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func scheduled(text string) swarm.ServiceSpec {
	s := web()
	s.Labels = map[string]string{api.LabelSchedule: text}
	return s
}

func TestScheduledJob(t *testing.T) {
	c, ctx := newControl(t), t.Context()

	for _, text := range []string{"", "0 0 31 4 *"} {
		if _, err := c.ServiceCreate(ctx, scheduled(text), api.ServiceOptions{}); err == nil || !strings.Contains(err.Error(), "invalid schedule") {
			t.Errorf("%q: %v", text, err)
		}
	}
	if _, err := c.ServiceCreate(ctx, scheduled("@daily"), api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	// As docker's stack deploy sends it again.
	s, _ := c.ServiceInspect(ctx, "web", false)
	if _, err := c.ServiceUpdate(ctx, "web", s.Version.Index, scheduled("TZ=Asia/Tokyo 0 3 * * *"), api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	s, _ = c.ServiceInspect(ctx, "web", false)
	if s.Spec.Mode.ReplicatedJob == nil || s.Spec.TaskTemplate.RestartPolicy.Condition != "none" || s.JobStatus.JobIteration.Index != 0 {
		t.Errorf("%+v", s)
	}
	if u := s.UpdateStatus; u.State != swarm.UpdateStateCompleted || !strings.HasSuffix(u.Message, "03:00:00 +09:00") {
		t.Errorf("%+v", u)
	}
	if res, err := c.ServiceTrigger(ctx, "web"); err != nil || res.Run != 1 {
		t.Error(res, err)
	}

	if err := c.ServiceRemove(ctx, "web"); err != nil {
		t.Error(err)
	}
}

func TestServiceWithoutSchedule(t *testing.T) {
	c, ctx := newControl(t), t.Context()
	if _, err := c.ServiceCreate(ctx, web(), api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	if _, err := c.ServiceTrigger(ctx, "web"); err == nil || !strings.Contains(err.Error(), "has no schedule") {
		t.Error(err)
	}
	s, _ := c.ServiceInspect(ctx, "web", false)
	_, err := c.ServiceUpdate(ctx, "web", s.Version.Index, scheduled("@daily"), api.ServiceOptions{})
	if err == nil || !strings.Contains(err.Error(), "minictl service rm web") {
		t.Error(err)
	}
}

func TestJobSettings(t *testing.T) {
	for _, tt := range []struct {
		schedule, timeout string
		refusal, warning  string
	}{
		{"*/60 * * * *", "1d", "", ""},
		{"*/90 * * * *", "0", "", ""},
		{"@daily", "3600", "invalid timeout", ""},
	} {
		c := newControl(t)
		spec := scheduled(tt.schedule)
		spec.Labels[api.LabelTimeout] = tt.timeout

		res, err := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{})
		if (err == nil) != (tt.refusal == "") || err != nil && !strings.Contains(err.Error(), tt.refusal) {
			t.Errorf("%+v: %v", tt, err)
		}
		if warnings := strings.Join(res.Warnings, "; "); (warnings == "") != (tt.warning == "") || !strings.Contains(warnings, tt.warning) {
			t.Errorf("%+v: the warnings are %q", tt, warnings)
		}
	}
}
