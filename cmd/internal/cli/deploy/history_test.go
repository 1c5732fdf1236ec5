package deploy

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// recorded returns a stack whose history has a release for each "IMAGE STATE". Each release has a secret named after its image.
func recorded(t *testing.T, deploys ...string) (*stack, history) {
	t.Helper()
	c := &cable{configs: &configs{}}
	s := &stack{name: "shop"}

	var h history
	for _, d := range deploys {
		ref, state, _ := strings.Cut(d, " ")
		web := want("web", imageOf(ref))
		web.Spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretName: ref}}
		s.secrets = append(s.secrets, swarm.Secret{ID: ref, Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: ref, Labels: asFile(web.Spec.Labels)}}})

		var err error
		if h, _, err = h.add(t.Context(), c, "shop", releaseOf(web), strings.Replace(state, stateDone, stateDeploying, 1)); err == nil && state == stateDone {
			err = h.last().finish(t.Context(), c)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	s.configs = c.all
	slices.Reverse(s.configs)
	h, err := readHistory(s)
	if err != nil {
		t.Fatal(err)
	}
	return s, h
}

func TestWhereARollbackGoes(t *testing.T) {
	for _, c := range []struct {
		deploys []string
		to      string
	}{
		{[]string{"a done"}, ""},
		{[]string{"a done", "b done"}, "a"},
		{[]string{"a done", "b done", "b done"}, "a"},
		{[]string{"a done", "b deploying"}, "a"},
		{[]string{"a done", "b deploying", "c done"}, "a"},
		{[]string{"a done", "b done", "a rolling-back"}, "a"},
		{[]string{"a done", "b done", "a rolling-back", "a done"}, "b"},
	} {
		_, h := recorded(t, c.deploys...)
		to := ""
		if r := h.previous(); r != nil {
			to = r.Services[0].Spec.TaskTemplate.ContainerSpec.Image
		}
		if to != c.to {
			t.Errorf("after %v, a rollback goes to %q, want %q", c.deploys, to, c.to)
		}
	}
}

func TestGarbage(t *testing.T) {
	s, h := recorded(t, "a done", "b done", "c deploying", "d done")
	s.secrets = append(s.secrets, swarm.Secret{ID: "the user's", Spec: swarm.SecretSpec{Annotations: want("own").Spec.Annotations}})

	g := garbageOf(s, h)
	if !slices.Equal(g.secrets, []string{"a", "c"}) || !slices.Equal(g.configs, []string{h[2].config.ID, h[0].config.ID}) {
		t.Errorf("%+v", g)
	}
}

// A deploy without a profile leaves its service running, so going back to that deploy must too.
func TestReleaseHasWhatItLeavesRunning(t *testing.T) {
	with, without := releaseOf(want("debug", after("web", "service_started")), want("web")), releaseOf(want("web"))
	s := stackOf(swarm.TaskStateRunning, want("debug"), want("old"), want("web"))

	without.Services = append(without.Services, bystanders(s, history{{release: *with}}, newPlan(s, without, []string{"old"}))...)
	if !with.same(without) {
		t.Errorf("the release has %+v", without.Services)
	}
}

func TestNewerRelease(t *testing.T) {
	if _, err := decodeRelease((&release{Format: releaseFormat + 1}).encode()); err == nil || !strings.Contains(err.Error(), "use a newer minictl") {
		t.Error(err)
	}
}

// Anybody who may create a config can write a release. Whatever is accepted can be planned.
func FuzzRelease(f *testing.F) {
	for _, r := range []*release{releaseOf(want("web", publishes(80), after("web", "")), want("init", job)), releaseOf(service{})} {
		text, _ := json.Marshal(r)
		f.Add(text)
	}
	f.Add([]byte(`{"services": [{"spec": {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Secrets": [null]}}}}]}`))
	f.Add([]byte(`{"services": [{"spec": {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Configs": [null]}}}}]}`))

	f.Fuzz(func(_ *testing.T, text []byte) {
		var data bytes.Buffer
		z := gzip.NewWriter(&data)
		_, _ = z.Write(text)
		z.Close()

		if r, err := decodeRelease(data.Bytes()); err == nil {
			s := stackOf(swarm.TaskStateRunning, want("web"))
			newRollout(newPlan(s, &r, nil), s).observe(s, time.Time{})
			garbageOf(s, history{{release: r}})
		}
	})
}
