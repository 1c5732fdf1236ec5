package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A deploy creates a member only after the job that it waits for.
func TestJobsPrepareMembersOnDifferentHosts(t *testing.T) {
	member := func(s *swarm.ServiceSpec) { s.Labels[volumebinding.LabelGroup] = "pg" }
	for name, c := range map[string]struct {
		first []string // the services that wait for nothing
		want  string
	}{
		"a job for each": {[]string{"init1", "init2", "init3"}, "n1: db2; n2: db1; n3: db3"},
		"one job":        {[]string{"db2", "db3", "init1"}, "n1: db3; n2: db2; n3: db1"},
		"that job first": {[]string{"init1", "db2", "db3"}, "n1: db2; n2: db1; n3: db3"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newShop(t)
			w.stack.Rollout = &api.StackRollout{State: api.ReleaseDeploying}
			create := func(name string) {
				data := volumes("v" + name[len(name)-1:])
				if w.services[name] == nil && name[0] == 'd' {
					w.create(name, 1, ofShop, data, member)
				} else if w.services[name] == nil {
					w.create(name, 1, ofShop, data, func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}} })
				}
			}
			members := []string{"db1", "db2", "db3"}
			for _, name := range members {
				create(name)
				w.release.Services = append(w.release.Services, api.ReleaseService{Spec: w.services[name].Spec})
				delete(w.services, name)
			}

			for _, name := range c.first {
				create(name)
			}
			w.run(time.Minute)
			for _, task := range w.tasks {
				if task.Name[0] == 'i' {
					task.Status.State = swarm.TaskStateComplete
				}
			}
			for _, name := range members {
				create(name)
			}
			w.finishFirstDeploy()
			wantLayout(t, w, c.want)
		})
	}
}
