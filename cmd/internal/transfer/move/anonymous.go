package move

import (
	"context"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// warnOfAnonymous names the data that the volumes' containers have in anonymous volumes, which do not follow.
func (s *source) warnOfAnonymous(ctx context.Context) error {
	f := api.Filters{"volume": {}}
	for _, name := range s.names {
		f["volume"][name] = true
	}

	all, err := s.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: f})
	for _, c := range all {
		for _, m := range c.Mounts {
			if !slices.Contains(s.names, m.Name) && s.cfg.Volumes.AnonymousData(m.Name) {
				s.say("Warning: %s has files at %s in the anonymous volume %s, which is not copied and stays on %s.",
					strings.TrimPrefix(c.Names[0], "/"), m.Destination, m.Name, s.from)
			}
		}
	}
	return err
}
