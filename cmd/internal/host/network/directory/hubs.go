package directory

import (
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/dnsd"
)

// SetHubs replaces the hubs of all networks, by network ID, and returns the networks on which they differ.
func (d *Directory) SetHubs(hubs map[string]api.Hubs) (changed []string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	all := map[string]api.Hubs{}
	maps.Copy(all, hubs)
	maps.Copy(all, d.hubs)
	for id := range all {
		if !slices.Equal(d.hubs[id], hubs[id]) {
			changed = append(changed, id)
		}
	}

	d.hubs = hubs
	maps.DeleteFunc(d.zones, func(key zoneKey, _ *dnsd.Zone) bool { return slices.Contains(changed, key.networkID) })
	return changed
}

// Hubs returns a network's hubs. The caller must not change them.
func (d *Directory) Hubs(networkID string) api.Hubs {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hubs[networkID]
}

// Scope selects the part of a network in which a name is looked up. Lookups with equal scopes share a zone.
type Scope struct {
	Owner naming.Owner

	isLimited   bool   // the network's hubs hide some stacks from the asker
	askersStack string // only if isLimited
}

// ScopeOf returns the scope in which a container of a stack, or of none, looks up an owner's name on a network.
func (d *Directory) ScopeOf(networkID, askersStack string, owner naming.Owner) Scope {
	if d.Hubs(networkID).IsOpenToAll(askersStack) {
		return Scope{Owner: owner}
	}
	return Scope{Owner: owner, isLimited: true, askersStack: askersStack}
}

// Shows reports whether the asker sees the names of a stack on a network with these hubs.
func (s Scope) Shows(hubs api.Hubs, stack string) bool {
	return !s.isLimited || hubs.Allow(s.askersStack, stack)
}
