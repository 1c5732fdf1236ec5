package stack

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

type plainSealer struct{}

func (plainSealer) Seal(data []byte) ([]byte, error) { return data, nil }
func (plainSealer) Open(data []byte) ([]byte, error) { return data, nil }

func TestSecretNamesShowNoContent(t *testing.T) {
	s := &Stacks{Services: control.Reporter{Control: control.New(control.Config{Store: memstore.New(), Sealer: plainSealer{}})}}
	labels := map[string]string{api.LabelStack: "shop", api.LabelDeploy: api.RoleFile}
	const hashed = "shop_pw.2feb6176"
	nameOf := func(text string) string {
		wanted := api.StackSecret{Name: hashed, Labels: labels, Digest: digest.FromString(text)}
		names, err := s.StackSecretNames(t.Context(), "shop", api.StackSecrets{Secrets: []api.StackSecret{wanted}})
		if err != nil {
			t.Fatal(err)
		}
		return names[hashed]
	}
	create := func(name string) {
		secret := object.Secret{ID: name, Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: name, Labels: labels}}, Sealed: []byte("tulip")}
		if err := store.PutJSON(t.Context(), s.store(), nil, map[string]any{object.KeySecret + name: secret}); err != nil {
			t.Fatal(err)
		}
	}

	first := nameOf("tulip")
	if nameOf("tulip") == first {
		t.Errorf("the name %s follows from the content", first)
	}
	create(first)
	if nameOf("tulip") != first || nameOf("rose") == first {
		t.Error("a stored secret's name does not change just when its content does")
	}
}
