package stack

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// checkRemains finds what docker compose has left of a service that is to be created. fresh are its volumes that would start empty.
func (c *dataCheck) checkRemains(s *object.Service, fresh []string) {
	for _, host := range slices.Sorted(maps.Keys(c.Remains)) {
		for _, name := range fresh {
			if dir := c.Remains[host].Volumes[name]; dir != "" {
				c.switches = append(c.switches, fmt.Sprintf("volume %s would start empty, and Docker has one with data on %s. "+
					"There, after docker compose stop:\n    %s", name, host, api.ImportCommand(api.AnonymousVolume{Dir: dir}, name)))
			}
		}

		for _, old := range c.Remains[host].Containers {
			if old.Of(s.Spec) {
				c.succeed(old, host, s, fresh)
			}
		}
	}

	for _, m := range layoutOf(s, nil) {
		if at := (storage{Mount: m}); at.anonymous() && c.exists(s, at) {
			c.notes = append(c.notes, fmt.Sprintf("%s gets %s at %s as it was left: -V gives it an empty one", s.Spec.Name, at, m.Target))
		}
	}
}

// succeed refuses a service while compose has a container for it, which could run beside it. Only that container knows its
// anonymous volumes, so their data comes first.
func (c *dataCheck) succeed(old api.ComposeContainer, host string, s *object.Service, fresh []string) {
	advice := "run docker compose down there, without -v"
	if old.Docker {
		advice = "run docker compose down there, against Docker and without -v"
	}

	for _, v := range old.Anonymous {
		at := layoutOf(s, nil).at(v.Target)
		into := strings.Replace(at.Source, api.PerSlot, "."+strconv.Itoa(old.Number), 1)
		if at.below == "" && slices.Contains(fresh, into) && !c.RenewAnonymous {
			c.switches = append(c.switches, fmt.Sprintf("%s would start empty at %s, where %s on %s has an anonymous volume. "+
				"There, after docker compose stop and BEFORE down:\n    %s", s.Spec.Name, v.Target, old.Name, host, api.ImportCommand(v, into)))
		}
	}
	c.blocks = append(c.blocks, "docker compose still has containers of "+c.stack+" on "+host+": "+advice)
}
