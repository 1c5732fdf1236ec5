package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// claimNames gives each service its claims to its names. Earlier releases have not recorded when a service got a name, so the claims
// are in the order in which the services were created.
func claimNames(ctx context.Context, c Cluster) error {
	var services []*object.Service
	hasAddedClaims := false
	err := editTrees(ctx, c.Store, "service/", func(record jsonTree) {
		s := &object.Service{}
		if json.Unmarshal(record.encode(), s) != nil {
			return
		}
		services = append(services, s)
		if len(s.NameClaims) > 0 {
			return
		}

		names := object.NamesOf(&s.Spec)
		if s.Previous != nil { // an update may be under way, and fail
			names = append(names, object.NamesOf(s.Previous)...)
		}
		for _, name := range names {
			if claim := (object.NameClaim{NetworkName: name, Serial: s.Serial}); !slices.Contains(s.NameClaims, claim) {
				s.NameClaims = append(s.NameClaims, claim)
			}
		}
		if len(s.NameClaims) > 0 {
			record["nameClaims"] = s.NameClaims
			hasAddedClaims = true
		}
	})
	if err != nil || !hasAddedClaims {
		return err
	}
	return announceSharedNames(ctx, c.Store, services, c.Notify)
}

// announceSharedNames says whose each name becomes that has led to the services of several stacks.
func announceSharedNames(ctx context.Context, s store.Store, services []*object.Service, notify func(string)) error {
	networks, err := readTrees(ctx, s, keyspace.NetworkPrefix)
	if err != nil {
		return err
	}

	table := naming.NewTable(services)
	changes := map[string]bool{}
	for _, service := range services {
		for _, name := range object.NamesOf(&service.Spec) {
			network := naming.Network{ID: name.Network, Name: networks[name.Network].text("name")}
			meaning := table.Lookup("", []naming.Network{network}, name.Name)
			if rivals := commaList(meaning.Rivals()); network.Name != "" && rivals != "" {
				changes[fmt.Sprintf("%s on %s means %s, and no longer %s", name.Name, network.Name, meaning.Chosen.Service, rivals)] = true
			}
		}
	}

	if len(changes) > 0 {
		notify("A name that several stacks have on a network now leads to the asker's own service, or else to the oldest: " +
			strings.Join(slices.Sorted(maps.Keys(changes)), "; ") + ". Reach the others by their full names.")
	}
	return nil
}
