package deploy

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// resolveSite returns where a project's stack is.
func (d *deployer) resolveSite(project *composefile.Project, s *stackState) (site composefile.Site, err error) {
	from := composefile.Caller{Host: s.node(s.localNodeID).Description.Hostname, Local: d.console.Local()}
	if d.home != "" {
		if from.Chosen = s.node(d.home).Description.Hostname; from.Chosen == "" {
			return site, fmt.Errorf("--home: the cluster has no host %s: see minictl node ls", d.home)
		}
	}

	c := composefile.Cluster{Stack: s.Stack, Bindings: s.bindings}
	for _, n := range s.nodes {
		c.Hosts = append(c.Hosts, n.Description.Hostname)
	}
	for _, v := range s.ownServices() {
		c.Services = append(c.Services, composefile.Deployed{Spec: v.Spec, Runs: slices.ContainsFunc(s.tasksOf(&v), isRunning)})
	}
	return project.Site(c, from), nil
}
