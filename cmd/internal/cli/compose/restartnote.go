package compose

import "fmt"

// noteNewContainers says that restart differs from compose's, unless all of the services are one-shots or stopped.
func (p *project) noteNewContainers(restarted []service) {
	for _, s := range restarted {
		if s.isOneShot() || s.isStopped() {
			continue
		}
		container := p.name + "-" + s.name + "-1"
		if s.isGlobal() {
			container = "CONTAINER"
		}
		fmt.Fprintf(p.c.Err, "Note: this makes new containers, so files outside volumes are lost; `minictl restart %s` keeps them\n", container)
		return
	}
}
