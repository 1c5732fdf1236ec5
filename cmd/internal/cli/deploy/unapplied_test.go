package deploy

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// attemptOf translates a project from afar, whose folder has conf/app.ini and a service web with some keys.
func attemptOf(t *testing.T, keys string) *deployAttempt {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "conf"), 0o700); err != nil {
		t.Fatal(err)
	}
	file := "name: shop\nservices: {web: {image: shop, " + keys + "}}"
	for name, text := range map[string]string{"compose.yaml": file, "conf/app.ini": "a=1"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	project, err := composefile.Load(t.Context(), composefile.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	app, err := project.Application(composefile.Site{Home: "host1"})
	if err != nil {
		t.Fatal(err)
	}
	release := &api.ReleaseSpec{Services: []api.ReleaseService{{Spec: app.Services[0].Spec}}}
	return &deployAttempt{project: project, app: app, request: api.StackDeploy{Spec: release}}
}

func TestAnExclusionNeedsAMount(t *testing.T) {
	for excluded, refusals := range map[string]int{"/cache": 0, "/conf": 0, "/cahce": 1} {
		a := attemptOf(t, "volumes: ['/srv/cache:/cache', './conf:/conf:ro'], deploy: {labels: {"+api.LabelBackupExclude+": "+excluded+"}}")
		if a.checkExclusions(); len(a.app.Refusals) != refusals {
			t.Errorf("%s: %q", excluded, a.app.Refusals)
		}
	}
}

func TestASilentHostWithASyncedMountNeedsAConfirmation(t *testing.T) {
	app := attemptOf(t, "volumes: ['./conf:/conf']").app
	host := &hostInspection{host: "host1", volumeNames: []string{app.Volumes[0].Name}}
	if got := uncheckedData(app, []*hostInspection{host}); len(got) > 0 {
		t.Errorf("a host that answers: %q", got)
	}
	host.err = context.DeadlineExceeded
	if got := uncheckedData(app, []*hostInspection{host}); len(got) != 1 || !strings.Contains(got[0], "edits of ./conf do not arrive") {
		t.Errorf("a silent host: %q", got)
	}
}
