package template

import (
	"errors"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func example() *Context {
	return New(&object.Task{ID: "t1", Service: "s1", Name: "web", Node: "n1", Slot: 2, Labels: map[string]string{"tier": "front"}},
		"host1", Platform{Architecture: "x86_64", OS: "linux"})
}

func TestExpand(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"plain": "plain", "{{.Service.Name}}-{{.Task.Slot}}.{{.Node.Hostname}}": "web-2.host1",
		`{{join "-" .Service.ID .Node.ID .Task.ID}}`: "s1-n1-t1", `{{.Task.Name}}`: "web.2.t1",
		`{{index .Service.Labels "tier"}}/{{.Service.Labels.tier}}`: "front/front", "{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}": "linux/x86_64",
	} {
		if got, err := example().Expand(text); err != nil || got != want {
			t.Errorf("%s: %q, %v; want %q", text, got, err, want)
		}
	}
	if got := New(&object.Task{Name: "all", Node: "n1", ID: "t1"}, "", Platform{}).Task; got.Slot != "n1" || got.Name != "all.n1.t1" {
		t.Errorf("a global service's: %+v", got)
	}
}

// What cannot be filled in is refused before there is a task, with docker's text.
func TestCheck(t *testing.T) {
	t.Parallel()
	for want, spec := range map[string]swarm.ContainerSpec{
		"": {Hostname: "{{.Node.Hostname}}", Env: []string{"A={{.Task.Slot}}", "B"}, Mounts: []mount.Mount{{Source: "d{{.Task.Slot}}", Target: "/x"}}},
		`expanding hostname failed: template: expansion:1:10: executing "expansion" at <.Service.Nmae>: can't evaluate field Nmae in type struct { ID string; Name string; Labels map[string]string }`: {Hostname: "{{.Service.Nmae}}"},
		`expanding env failed: expanding env "A={{.X}}": template: expansion:1:2: executing "expansion" at <.X>: can't evaluate field X in type *template.Context`:                                     {Env: []string{"A={{.X}}"}},
		`expanding mounts failed: expanding volume labels: expanding map entry "a"="{{": template: expansion:1: unclosed action`:                                                                       {Mounts: []mount.Mount{{VolumeOptions: &mount.VolumeOptions{Labels: map[string]string{"a": "{{"}}}}},
		`expanding hostname failed: template: expansion:1: function "secret" not defined`:                                                                                                              {Hostname: `{{secret "x"}}`},
	} {
		err := Check(&spec)
		if want == "" && err != nil || want != "" && (err == nil || err.Error() != want) {
			t.Errorf("%v\nwant %s", err, want)
		}
	}

	if _, err := example().Expand("{{join}}"); err == nil {
		t.Error("join of nothing")
	}
	if _, err := example().Expand(strings.Repeat(`{{printf "%999999d" 1}}`, 3)); err == nil {
		t.Error("a few bytes become megabytes")
	}
}

// A spec is shared by all tasks of a service.
func TestContainerLeavesTheSpecAlone(t *testing.T) {
	t.Parallel()
	spec := &swarm.ContainerSpec{Env: []string{"A={{.Task.Slot}}"}, Mounts: []mount.Mount{{
		Source: "{{.Task.Slot}}", VolumeOptions: &mount.VolumeOptions{
			Labels: map[string]string{"l": "{{.Task.Slot}}"}, DriverConfig: &mount.Driver{Options: map[string]string{"o": "{{.Task.Slot}}"}},
		},
	}}}
	got, err := example().Container(spec)
	if err != nil {
		t.Fatal(err)
	}

	all := func(s *swarm.ContainerSpec) string {
		v := s.Mounts[0].VolumeOptions
		return strings.Join([]string{s.Env[0], s.Mounts[0].Source, v.Labels["l"], v.DriverConfig.Options["o"]}, " ")
	}
	if all(got) != "A=2 2 2 2" || strings.Count(all(spec), "{{.Task.Slot}}") != 4 {
		t.Errorf("%s; the spec is now %s", all(got), all(spec))
	}
}

func TestFile(t *testing.T) {
	t.Parallel()
	find := func(kind string) Lookup {
		return func(target string) (string, error) {
			if target != "there" {
				return "", errors.New(kind + " target " + target + " not found")
			}
			return kind, nil
		}
	}
	got, err := example().File(`{{secret "there"}} {{config "there"}} {{env "A"}}{{env "B"}} {{.Task.Slot}}`, find("secret"), find("config"), []string{"A=1=2"})
	if err != nil || got != "secret config 1=2 2" {
		t.Errorf("%q, %v", got, err)
	}

	if _, err := example().File(`{{secret "x"}}`, find("secret"), find("config"), nil); err == nil || !strings.Contains(err.Error(), "secret target x not found") {
		t.Error(err)
	}
}
