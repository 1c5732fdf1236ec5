package composefile

import (
	"archive/tar"
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestUploads(t *testing.T) {
	noise := make([]byte, api.MaxConfig)
	rand.Read(noise)
	dir := files{"Big Files/noise": string(noise), "compose.yaml": `
services:
  web: {image: a, volumes: ["./Big Files:/w:ro"], scale: 3}
  admin: {image: a, volumes: ["./Big Files:/elsewhere:ro"]}
  borrower: {image: a, volumes_from: [admin]}
  cached: {image: a, volumes: ["./Big Files:/w:ro"], tmpfs: [/w/cache]}
`}.write(t)
	chmod(t, dir+"/Big Files", 0o755)
	app := mustTranslate(t, dir, running(afar, &Application{}))

	if len(app.Uploads) != 2 || sources(t, app, "borrower") != "/elsewhere=upload" || serviceOf(t, app, "web").AtHome {
		t.Fatalf("got %d uploads for %s", len(app.Uploads), marshal(app.Services))
	}
	wantText(t, "the tag", app.Uploads[0].Tag, "shop-big-files-")

	// Another user has uploaded the files before.
	uploaded := map[string]*tar.Header{
		".":     {Typeflag: tar.TypeDir, Uid: 4321, Mode: 0o755},
		"noise": {Typeflag: tar.TypeReg, Uid: 4321, Mode: 0o644},
	}
	var got []string
	err := app.Uploads[1].Walk(uploaded, func(_ string, h *tar.Header) error {
		got = append(got, fmt.Sprint(h.Name, " ", h.Uid))
		return nil
	})
	if fmt.Sprint(got, err) != "[./ 4321 noise 4321 cache/ 0] <nil>" {
		t.Errorf("the upload has %v (%v)", got, err)
	}
}

func TestLargeDirectoryKeepsItsVolume(t *testing.T) {
	noise := make([]byte, api.MaxConfig)
	rand.Read(noise)
	f := web("volumes: [./public:/w:ro]")
	f["public/noise"] = string(noise)
	dir := f.write(t)
	stored := map[string]api.RelativeMount{"./public": {State: api.MountSync, ReadOnly: true}}
	site := Site{Home: "host1", ExistingData: &ExistingData{RelativeMounts: stored}}

	filled := mustTranslate(t, dir, site).Volumes[0]
	instance := VolumeInstance{}
	instance.Labels = filled.Labels(t.Context())
	save(t, dir+"/public/page", "new")
	app := mustTranslate(t, dir, site)
	app.PlanEdits(t.Context(), app.Volumes[0], []VolumeInstance{instance}, EditLimits{})
	wantRefused(t, "an edit", app, "give the mount x-mount: copy")
}

func TestKeysInAnUploadAreNamed(t *testing.T) {
	noise := make([]byte, api.MaxConfig)
	rand.Read(noise)
	f := web("volumes: ['.:/app:ro']")
	f["noise"], f[".env"], f["tls/site.key"] = string(noise), "PW=a", ""
	wantText(t, "the notes", mustTranslate(t, f.write(t), afar).Notes, "as an image, which is not encrypted", "./.env, ./tls/site.key: put keys")
}
