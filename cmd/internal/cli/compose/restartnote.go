package compose

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api/advice"
)

// noteNewContainers says that restart differs from compose's, unless all of the services are one-shots or stopped.
func (p *project) noteNewContainers(ctx context.Context, restarted []service) {
	for _, s := range restarted {
		if s.isOneShot() || s.isStopped() {
			continue
		}
		container := p.name + "-" + s.name + "-1"
		if s.isGlobal() {
			container = "CONTAINER"
		}
		command := "minictl restart " + container
		if replicas, err := p.replicas(ctx, []service{s}); err == nil && len(replicas) > 0 {
			command = advice.OnHost(replicas[0].host.name, command)
		}
		fmt.Fprintf(p.c.Err, "Note: this makes new containers, so files outside volumes are lost; `%s` keeps them\n", command)
		return
	}
}
