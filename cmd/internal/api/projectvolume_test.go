package api

import (
	"maps"
	"reflect"
	"testing"

	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
)

// Copies and backups keep these labels for good.
func TestProjectVolumeKeepsItsStoredForm(t *testing.T) {
	users := map[string]string{"team": "shop"}
	labels := map[string]string{
		"team":                             "shop",
		"io.minictl.deploy.filling":        `{"Depth":1,"Parts":{"a":{"Quick":"1","Full":"2"}}}`,
		"io.minictl.deploy.files.access":   `{".":{"UID":1,"GID":2,"Mode":493}}`,
		"io.minictl.deploy.files.unowned":  "true",
		"io.minictl.deploy.files":          "sha256:2",
		"io.minictl.deploy.files.original": "sha256:1",
		"io.minictl.deploy.files.restore":  "first",
	}
	want := ProjectVolume{
		Filling:   &filetree.Filling{Depth: 1, Parts: map[string]filetree.Sums{"a": {Quick: "1", Full: "2"}}},
		Access:    map[string]FileAccess{".": {UID: 1, GID: 2, Mode: 0o755}},
		IsUnowned: true, Deployed: "sha256:2", Original: "sha256:1", RestoreID: "first",
	}

	if got := (ProjectVolume{}).Labels(labels); !maps.Equal(got, users) {
		t.Errorf("an empty record leaves %v", got)
	}
	if got := want.Labels(users); !maps.Equal(got, labels) {
		t.Errorf("the labels are %v", got)
	}
	if got := ProjectVolumeOf(labels); !reflect.DeepEqual(got, want) {
		t.Errorf("the record is %+v", got)
	}
	if got := ProjectVolumeOf(users); !reflect.DeepEqual(got, ProjectVolume{}) {
		t.Errorf("another volume has the record %+v", got)
	}
}
