package composefile

import (
	"io/fs"
	"os"
	"testing"

	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/volume/manifest"
	"github.com/minictl/minictl/testing/need"
)

func TestChmodOfAWritableMountIsNamed(t *testing.T) {
	f := web("user: '1000', volumes: [./uploads:/srv/uploads]")
	f["uploads/.gitkeep"] = ""
	const command = "minictl compose run --rm --no-deps -u 0 --entrypoint chmod web 777 /srv/uploads"

	for name, c := range map[string]struct {
		filled, local, inVolume fs.FileMode // filled is 0 for a volume without the label, and inVolume if the host does not say
		recreates               bool
		warning                 string
	}{
		"chmod":                         {0o755, 0o777, 0o755, false, command},
		"chmod, and the service's own":  {0o755, 0o777, 0o700, false, command},
		"the command was run":           {0o755, 0o777, 0o777, false, ""},
		"another checkout":              {0o777, 0o755, 0o777, true, ""},
		"the service has set its own":   {0o777, 0o777, 0o700, true, ""},
		"no record":                     {0, 0o777, 0o755, false, ""},
		"no record, and force-recreate": {0, 0o777, 0o755, true, command},
		"no record, and no answer":      {0, 0o777, 0, true, ""},
	} {
		dir := f.write(t)
		var there mobyvolume.Volume
		if c.filled != 0 {
			chmod(t, dir+"/uploads", c.filled)
			there.Labels = mustTranslate(t, dir, afar).Volumes[0].Labels(t.Context())
		}
		chmod(t, dir+"/uploads", c.local)
		current, _ := localAccess(dir + "/uploads")
		current.Mode = c.inVolume

		site := running(afar, mustTranslate(t, dir, afar))
		site.ExistingData.KeepsAttributes = !c.recreates
		app := mustTranslate(t, dir, site)
		instance := VolumeInstance{Volume: there, Files: &api.ProjectFiles{Access: map[string]manifest.FileAccess{".": current}}}
		if c.inVolume == 0 {
			clear(instance.Files.Access)
		}
		app.PlanEdits(t.Context(), app.Volumes[0], []VolumeInstance{instance}, EditLimits{})
		if c.filled != 0 && c.inVolume == c.filled {
			wantRefused(t, name, app, c.warning)
		} else {
			wantUnapplied(t, name, app, c.warning)
		}
	}
}

func TestChownOfAWritableMountIsNamed(t *testing.T) {
	need.Root(t)
	f := web("volumes: [./uploads:/uploads]")
	f["uploads/.gitkeep"] = ""
	dir := f.write(t)
	there := mobyvolume.Volume{Labels: mustTranslate(t, dir, afar).Volumes[0].Labels(t.Context())}
	if err := os.Chown(dir+"/uploads", 4321, 4322); err != nil {
		t.Fatal(err)
	}

	app := mustTranslate(t, dir, afar)
	planEditsOfWritten(app, mobyvolume.Volume{Name: app.Volumes[0].Name, Labels: there.Labels})
	wantUnapplied(t, "chown", app, "--entrypoint chown web 4321:4322 /uploads")
}
