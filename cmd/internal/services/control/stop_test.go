package control

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func stopped(s *swarm.ServiceSpec) { s.Labels[api.LabelStopped] = "true" }

func TestStopIsNoNewVersion(t *testing.T) {
	c, spec := newControl(t), web()
	spec.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
	if _, err := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	for _, change := range []func(*swarm.ServiceSpec){stopped, func(s *swarm.ServiceSpec) { delete(s.Labels, api.LabelStopped) }} {
		if _, err := resend(t, c, "web", change); err != nil {
			t.Fatal(err)
		}
		if s, err := c.ServiceInspect(t.Context(), "web", false); err != nil || s.PreviousSpec != nil || s.JobStatus.JobIteration.Index != 0 {
			t.Errorf("it would roll back to %v, and has the run %v: %v", s.PreviousSpec, s.JobStatus, err)
		}
	}
}

func TestUpdateOfAStoppedServiceWarns(t *testing.T) {
	c := newControl(t)
	if _, err := c.ServiceCreate(t.Context(), web(), api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	_, err := resend(t, c, "web", stopped)
	saysOrPasses(t, "stop", err, "")

	s, _ := c.ServiceInspect(t.Context(), "web", false)
	s.Spec.TaskTemplate.ForceUpdate++
	r, err := c.ServiceUpdate(t.Context(), "web", s.Version.Index, s.Spec, api.ServiceOptions{})
	if err != nil || !strings.Contains(strings.Join(r.Warnings, "\n"), "web is stopped") {
		t.Errorf("an update says %q, %v", r.Warnings, err)
	}
}

func TestRollbackNeitherStopsNorStarts(t *testing.T) {
	for _, isStopped := range []bool{false, true} {
		c, spec := newControl(t), web()
		if !isStopped {
			spec.Labels = map[string]string{api.LabelStopped: "true"}
		}
		if _, err := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}
		_, err := resend(t, c, "web", func(s *swarm.ServiceSpec) {
			s.Labels["version"] = "2"
			if delete(s.Labels, api.LabelStopped); isStopped {
				stopped(s)
			}
		})
		saysOrPasses(t, "update", err, "")

		s, _ := c.ServiceInspect(t.Context(), "web", false)
		_, err = c.ServiceUpdate(t.Context(), "web", s.Version.Index, s.Spec, api.ServiceOptions{Rollback: "previous"})
		s, _ = c.ServiceInspect(t.Context(), "web", false)
		if err != nil || s.Spec.Labels["version"] != "" || (s.Spec.Labels[api.LabelStopped] == "true") != isStopped {
			t.Errorf("stopped %v: the labels are %v: %v", isStopped, s.Spec.Labels, err)
		}
	}
}
