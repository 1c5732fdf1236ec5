package composefile

import (
	"testing"
	"time"
)

func TestDockerPaths(t *testing.T) {
	app := mustTranslate(t, web("volumes: ['/var/lib/docker/containers:/logs:ro']").write(t), onHome)
	wantText(t, "the notes", app.Notes, "/var/lib/docker/containers, which is Docker's")

	_, err := translate(t, Options{Dir: web("x-docker-socket: podman").write(t)}, onHome)
	wantText(t, "the refusal", err, `"podman" is unknown: choose minictl or docker`)
}

func TestAdoptedBindsStayOnTheServer(t *testing.T) {
	project := web("volumes: ['./site.conf:/c:ro']")
	project["site.conf"] = "listen 80"
	dir := project.write(t)

	site := onHome
	site.KeepsBinds = true
	first := mustTranslate(t, dir, site)

	fromLaptop := Site{Home: onHome.Home, Folder: onHome.Folder, ExistingData: &ExistingData{RelativeMounts: first.RelativeMounts}}
	next := mustTranslate(t, dir, fromLaptop)
	wantText(t, "the mounts", next.Mounts, "x-mount: host")
	next.ReportHomeMount(t.Context(), serviceOf(t, next, "web").HomeMounts[0], HomeComparison{differing: map[string]time.Time{".": {}}})
	wantText(t, "the refusal", next.Refusals, "x-mount: copy")
}
