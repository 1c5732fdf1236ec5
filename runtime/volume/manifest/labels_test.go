package manifest

import (
	"maps"
	"reflect"
	"testing"
)

// Users may read these labels, and the backups of earlier releases have them.
func TestLabels(t *testing.T) {
	users := map[string]string{"team": "shop"}
	labels := map[string]string{
		"team":                             "shop",
		"io.minictl.bind":                  "create",
		"io.minictl.deploy.filling":        `{"Depth":1,"Parts":{"a":{"Quick":"1","Full":"2"}}}`,
		"io.minictl.deploy.files.access":   `{".":{"UID":1,"GID":2,"Mode":493}}`,
		"io.minictl.deploy.files.unowned":  "true",
		"io.minictl.deploy.files":          "sha256:2",
		"io.minictl.deploy.files.original": "sha256:1",
		"io.minictl.deploy.files.restore":  "first",
	}
	want := Manifest{
		Bind:      BindCreate,
		Filling:   &Filling{Depth: 1, Parts: map[string]Sums{"a": {Quick: "1", Full: "2"}}},
		Access:    map[string]FileAccess{".": {UID: 1, GID: 2, Mode: 0o755}},
		IsUnowned: true, Deployed: "sha256:2", Original: "sha256:1", RestoreID: "first",
	}

	if got := (Manifest{}).Labels(labels); !maps.Equal(got, users) {
		t.Errorf("an empty record leaves %v", got)
	}
	if got := (Manifest{}).Labels(nil); got != nil {
		t.Errorf("a volume without labels has %#v", got)
	}
	if got := want.Labels(users); !maps.Equal(got, labels) {
		t.Errorf("the labels are %v", got)
	}
	if got := FromLabels(labels); !reflect.DeepEqual(got, want) {
		t.Errorf("the record is %+v", got)
	}
	if got := FromLabels(users); !reflect.DeepEqual(got, Manifest{}) {
		t.Errorf("another volume has the record %+v", got)
	}
}
