package overview

import (
	"fmt"
	"slices"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// TestVolumes checks that copies are told apart by host, and that data which no host reports is listed too.
func TestVolumes(t *testing.T) {
	c := cluster{
		status: hosts("a", "b!", "c"),
		report: map[string]Report{"a": {Containers: []Container{{Volumes: []string{"data", "anonymous"}}}}},
		storages: []*object.Storage{
			{Node: "b", Instances: []volume.Instance{{Name: "data", ID: "2"}}},
			{Node: "a", Instances: []volume.Instance{{Name: "data", ID: "1"}, {Name: "logs", ID: "new"}}},
			{Node: "c", Instances: []volume.Instance{{Name: "x\x1b; y"}}},
			{Node: "gone", Instances: []volume.Instance{{Name: "stale"}}},
		},
		bindings: []api.Binding{
			{Volume: "data", NodeID: "b", VolumeID: "2"}, {Volume: "logs", NodeID: "a", VolumeID: "old"},
			{Volume: "mail", NodeID: "gone", Node: "d", VolumeID: "3"}, {Volume: "planned", NodeID: "a"},
		},
	}
	o := c.overview()
	o.cfg.Workers = func() []string { return []string{"c"} }

	var got []string
	for _, v := range o.Look(t.Context()).Volumes {
		got = append(got, fmt.Sprintln(v.Name, v.Host.Name, len(v.Bindings), len(v.Containers), v.Lost()))
	}

	want := []string{"data a 0 1 false\n", "data b 1 0 false\n", "logs a 1 0 true\n", "mail d 1 0 true\n", "planned a 1 0 false\n", "x___y c 0 0 false\n"}
	if !slices.Equal(got, want) {
		t.Errorf("%q\nwant %q", got, want)
	}
}
