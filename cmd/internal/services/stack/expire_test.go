package stack

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestWhichVolumesGoWithAPreview(t *testing.T) {
	own := map[string]string{api.LabelStack: "pr"}
	release := &api.ReleaseSpec{}
	for source, labels := range map[string]map[string]string{
		"pr_data": own, "uploads": own, "pr_external": nil, "pr_db_var-0a1b2c" + api.AnonymousVolumeSuffix: own,
	} {
		m := mount.Mount{Type: mount.TypeVolume, Source: source, VolumeOptions: &mount.VolumeOptions{Labels: labels}}
		release.Services = append(release.Services, want("web", mounting(m)))
	}
	selection := previewVolumes("pr", ownVolumes(release, "pr"))

	for _, tc := range []struct {
		what, name string
		labels     map[string]string
		goes       bool
	}{
		{"its own", "pr_data", own, true},
		{"an imported one", "pr_data", nil, true},
		{"an anonymous one", "pr_db_var-0a1b2c.2", own, true},
		{"one of docker compose", "pr_data", map[string]string{api.LabelComposeProject: "pr"}, false},
		{"one with a name of its own", "uploads", own, false},
		{"an external one", "pr_external", nil, false},
		{"one that a lasting stack has left", "pr_old", own, false},
	} {
		if got := selection.Covers(volume.Volume{Name: tc.name, Labels: tc.labels}); got != tc.goes {
			t.Errorf("%s goes: %v", tc.what, got)
		}
	}
}
