package webui

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// The page has no login, and a health check may print a password.
func TestPageHasNoCheckOutput(t *testing.T) {
	const failure = "task: non-zero exit (143): dockerexec: unhealthy container: hunter2"
	v := look(t, shop, 0, func(c *cluster) {
		c.lose("shop_web.1", servicestatus.Failing, failure)
		c.release("blog", api.Release{Number: 2, State: api.ReleaseRolledBack, Error: "blog_web: " + failure})
		c.services[2].Schedule = &api.ScheduledJob{Next: time.Now(), Last: &api.JobRun{Error: failure}}
		c.services[3].Schedule = &api.ScheduledJob{Obstacle: failure}
		c.containers("proxy", func(x *overview.Container) { x.Health, x.Why = "unhealthy", "hunter2" })
	})

	if page := get(v, nil).Body.String(); strings.Contains(page, "hunter2") || len(v.Findings) != 5 {
		t.Error(words(v))
	}
}

// Every local user and every container on the host's network can read the page without a login.
func TestRepositoryAndSubjectsNeedALogin(t *testing.T) {
	const repository, subject = "sftp:vault:/shop", "Close the hole in the cart"
	deployed := api.Release{Number: 2, State: api.ReleaseDeployed, Revision: api.Revision{Commit: "0badc0de", Subject: subject}}
	view := look(t, shop, 0, func(c *cluster) { c.release("shop", deployed) })
	cause := "The last off-site backup has failed: cannot open " + repository + "."
	view.Findings = append(view.Findings, problem.BackupFailed.New("", api.Finding{Cause: cause}))

	cfg := configOf(view)
	cfg.Stack = func(context.Context, string) api.Stack { return api.Stack{Releases: []api.Release{deployed}} }
	cfg.Backups = func(context.Context) (api.BackupStatus, error) { return api.BackupStatus{Repository: repository}, nil }
	for _, cfg.HasLogin = range []bool{false, true} {
		w := httptest.NewRecorder()
		for _, url := range []string{"/", "/?service=shop_web"} {
			New(cfg).ServeHTTP(w, httptest.NewRequest(http.MethodGet, url, nil))
		}

		pages := w.Body.String()
		for _, text := range []string{"<code>" + repository, "open " + repository, subject} {
			if strings.Contains(pages, text) != cfg.HasLogin {
				t.Errorf("with HasLogin=%t, the pages have %q %d times", cfg.HasLogin, text, strings.Count(pages, text))
			}
		}
		if !strings.Contains(pages, "The last off-site backup has failed") {
			t.Errorf("with HasLogin=%t, the pages lack the failure", cfg.HasLogin)
		}
	}
}
