package site

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The older service has got the name later.
func TestOwnerOfANameIsRestoredFirst(t *testing.T) {
	m := &Manifest{}
	for i, stack := range []string{"acme", "shared"} {
		s := &object.Service{Serial: uint64(1 + i)}
		s.Spec.Name, s.Spec.Labels = stack+"_db", map[string]string{api.LabelStack: stack}
		s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "n1", Aliases: []string{"redis"}}}
		s.NameClaims = []object.NameClaim{{NetworkName: object.NetworkName{Network: "n1", Name: "redis"}, Serial: uint64(9 - i)}}
		m.Services = append(m.Services, s)
	}
	data := object.Network{}
	data.ID, data.Spec.Name = "n1", "data"
	if err := m.nameNetworks([]object.Network{data}); err != nil {
		t.Fatal(err)
	}

	names := naming.NewTable(m.Services)
	acme, shared := ownersOfNames(names, m.Services[0]), ownersOfNames(names, m.Services[1])
	if !slices.Equal(acme, []string{"shared_db"}) || len(shared) > 0 {
		t.Errorf("acme comes after %v, and shared after %v", acme, shared)
	}
}
