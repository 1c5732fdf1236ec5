package planning

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// NameClaims returns the stack's claims to the names that its services have now.
func (s *State) NameClaims() []object.NameClaim {
	return naming.ClaimsOfStack(s.Name, slices.SortedFunc(maps.Values(s.Stored), object.CompareByCreation))
}

// nameKeeper is another stack's service that has a name first on a network.
type nameKeeper struct{ service, network string }

// NotesOnNames says which of the names that a release adds to a network will go on leading to another stack's service.
func NotesOnNames(state *State, release *api.ReleaseSpec) (notes []string) {
	table := naming.NewTable(slices.Collect(maps.Values(state.Stored)))
	for _, desired := range release.Services {
		taken := map[nameKeeper][]string{} // the names, by the service that keeps them
		var keepers []nameKeeper
		for _, name := range object.NamesOf(&desired.Spec) {
			network := state.network(name.Network)
			if network == nil || !network.Global || strings.EqualFold(name.Name, desired.Spec.Name) {
				continue
			}

			meaning := table.Lookup(state.Name, []naming.Network{{ID: network.ID, Name: network.Spec.Name}}, name.Name)
			if !meaning.Owner.Exists || meaning.Owner.IsAskers {
				continue
			}
			if !network.Hubs.IsOpenToAll(state.Name) || !network.Hubs.IsOpenToAll(meaning.Chosen.Stack) {
				continue // the other projects see at most one of the two
			}
			keeper := nameKeeper{service: meaning.Chosen.Service, network: network.Spec.Name}
			if taken[keeper] == nil {
				keepers = append(keepers, keeper)
			}
			taken[keeper] = append(taken[keeper], name.Name)
		}

		for _, keeper := range keepers {
			names := taken[keeper]
			notes = append(notes, fmt.Sprintf("on the network %s, %s still %s %s to other projects. They reach this project's as %s",
				keeper.network, strings.Join(names, " and "), plural.Choose(names, "means", "mean"),
				keeper.service, desired.Spec.Name))
		}
	}
	return notes
}
