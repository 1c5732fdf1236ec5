package webui

import (
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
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
