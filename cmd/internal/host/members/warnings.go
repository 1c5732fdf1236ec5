package members

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/quorum/summary"
)

// entryWarnings returns what a user must know who has just made this host a member.
func (ms *Members) entryWarnings(ctx context.Context) (out []string) {
	if note, found := summary.Unencrypted(ms.cfg.Cluster.Members()); found {
		out = append(out, note.Cause+" To encrypt it, run on a manager: "+note.Cure)
	}
	if ms.cfg.Witness {
		return out
	}

	// The host is a member either way, and doctor tells too.
	overlaps, _ := ms.cfg.Networks.Routes.Overlaps(ctx, (*catalog.Network).Global)
	for _, o := range overlaps {
		out = append(out, o.String())
	}
	out = append(out, ms.cfg.Networks.Routes.ProviderWarnings(ctx)...)
	if s := ms.cfg.Networks.Routes.TransitOverlap(ctx); s != "" {
		out = append(out, s)
	}
	return out
}
