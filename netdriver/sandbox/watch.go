package sandbox

import (
	"context"
	"strings"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// WatchLinks calls changed after links change in the calling thread's namespace, until ctx ends. Endpoints' bridge
// ports do not count, because they come and go with containers. If such a port is deleted or leaves its bridge,
// WatchLinks calls lost, which must not block. Nor does a link count while isBeingChanged says that the caller is at work on it.
func WatchLinks(ctx context.Context, isBeingChanged func(link string) bool, changed func(), lost func(netdriver.EndpointID)) error {
	return nl.WatchLinks(ctx, func(l nl.Link, gone bool) bool {
		id, _, ours := parseAlias(l.Alias)
		if ours && (gone || l.Up && l.Master == 0) { // a new port comes up only on its bridge
			lost(id)
		}

		unnamed := !l.Up && strings.HasPrefix(l.Name, portPrefix) // a new port, until it has its alias
		return !ours && !unnamed && !isBeingChanged(l.Name)
	}, changed)
}
