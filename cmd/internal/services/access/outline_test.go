package access

import (
	"reflect"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Of another host's options a worker learns only what it needs to check records and to spare addresses.
func TestOutlineOfOptions(t *testing.T) {
	with := func(label string) swarm.TaskSpec {
		return swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Labels: map[string]string{api.LabelRunOptions: label}}}
	}
	const shown = `"Name": "db", "Endpoints": {"shop": {"IPAMConfig": {"IPv4Address": "10.0.0.9", "IPv6Address": "fd00::9"}}}`

	spec := with(`{` + shown + `, "HostConfig": {"Annotations": {"token": "private"}}}`)
	got, err := api.RunOptionsOf(specOutline(spec, object.ParseOptions(spec), false))
	if want, _ := api.RunOptionsOf(with(`{` + shown + `}`)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

// A worker that takes a running writer for one that an update is moving off its volume would never start another beside it.
func TestOutlineSaysWhereOwnServicesWrite(t *testing.T) {
	s := &object.Service{}
	s.SetSpec(swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{{
		Type: mount.TypeVolume, Source: "data", Target: "/data",
		VolumeOptions: &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: map[string]string{"type": "cifs", "o": "password=private"}}},
	}}}}})

	for runs, want := range map[bool][]mount.Mount{true: {{Type: mount.TypeVolume, Source: "data"}}, false: nil} {
		if got := serviceOutline(s, runs).Spec.TaskTemplate.ContainerSpec.Mounts; !reflect.DeepEqual(got, want) {
			t.Errorf("running it %v: got %+v", runs, got)
		}
	}
}

func TestOutlineSaysWhoseNamesAre(t *testing.T) {
	s := &object.Service{}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Hostname: "cache"}
	s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "n1", Aliases: []string{"redis"}}}
	s.NameClaims = naming.Claims(s, nil, nil)

	outline := serviceOutline(s, false)
	if got, want := naming.NewTable([]*object.Service{&outline}), naming.NewTable([]*object.Service{s}); !reflect.DeepEqual(got, want) {
		t.Errorf("a worker has %+v, and a manager %+v", got, want)
	}
}

func TestTaskOutlineKeepsOnlyTheStackLabel(t *testing.T) {
	task := &object.Task{Labels: map[string]string{api.LabelStack: "shop", "password": "secret"}}
	if got := taskOutline(task, false).Labels; len(got) != 1 || got[api.LabelStack] != "shop" {
		t.Errorf("the outline has the labels %v", got)
	}
}
