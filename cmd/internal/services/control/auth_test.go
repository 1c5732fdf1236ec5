package control

import (
	"context"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// privateRegistry records the credentials that it is sent.
type privateRegistry struct{ got []string }

func (r *privateRegistry) Resolve(_ context.Context, ref, _, auth string) image.Resolution {
	r.got = append(r.got, auth)
	return image.Resolution{Ref: ref}
}

func storedWeb(t *testing.T, c *Control) *object.Service {
	t.Helper()
	s, err := serviceKind.one(t.Context(), c.records(), "web")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// createAndUpdate leaves web with the credentials "two", and "one" before.
func createAndUpdate(t *testing.T, c *Control) {
	t.Helper()
	if _, err := c.ServiceCreate(t.Context(), web(), api.ServiceOptions{RegistryAuth: "one"}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.ServiceUpdate(t.Context(), "web", uint64(storedWeb(t, c).Rev), web(), api.ServiceOptions{RegistryAuth: "two"}); err != nil {
		t.Fatal(err)
	}
}

func wantSealed(t *testing.T, c *Control, auth, previous string) {
	t.Helper()
	s := storedWeb(t, c)
	for want, got := range map[string]string{auth: s.Auth, previous: s.PreviousAuth} {
		if plain, err := object.OpenAuth(got, c.Sealer.Open); err != nil || plain != want || got == want {
			t.Errorf("stored %q, which opens to %q, %v; want %q sealed", got, plain, err, want)
		}
	}
}

func TestCredentialsAreSealed(t *testing.T) {
	c, registry := newControl(t), &privateRegistry{}
	c.Images = registry
	createAndUpdate(t, c)
	wantSealed(t, c, "two", "one")

	next := web()
	next.TaskTemplate.ContainerSpec.Image = "shop:2"
	o := api.ServiceOptions{RegistryAuthFrom: "previous-spec"}
	if _, err := c.ServiceUpdate(t.Context(), "web", uint64(storedWeb(t, c).Rev), next, o); err != nil {
		t.Fatal(err)
	}

	wantSealed(t, c, "one", "two")
	if got := strings.Join(registry.got, " "); got != "one one" {
		t.Errorf("the registry got %q", got)
	}
}

func TestASealedSecretIsNoCredential(t *testing.T) {
	c, registry := newControl(t), &privateRegistry{}
	createAndUpdate(t, c)
	c.Images = registry

	sealed, _ := c.Sealer.Seal([]byte("password"))
	o, other := api.ServiceOptions{RegistryAuth: object.AuthOf(sealed)}, web()
	other.TaskTemplate.ContainerSpec.Image = "elsewhere.example/shop:1"
	_, updating := c.ServiceUpdate(t.Context(), "web", uint64(storedWeb(t, c).Rev), other, o)
	other.Name = "other"
	_, creating := c.ServiceCreate(t.Context(), other, o)

	if !errdefs.IsInvalidArgument(updating) || !errdefs.IsInvalidArgument(creating) || len(registry.got) > 0 {
		t.Errorf("update: %v; create: %v; the registry got %q", updating, creating, registry.got)
	}
}

// keyed seals with the key that it names, and opens what the keys in has have sealed.
type keyed struct{ key, has string }

func (k keyed) Seal(plain []byte) ([]byte, error) { return append([]byte(k.key), plain...), nil }

func (k keyed) Open(sealed []byte) ([]byte, error) {
	if !strings.Contains(k.has, string(sealed[:1])) {
		return nil, errdefs.ErrUnavailable
	}
	return sealed[1:], nil
}

func TestSalvagedCredentialsGetTheClustersKey(t *testing.T) {
	abandoned, c := newControl(t), newControl(t)
	abandoned.Sealer = keyed{"a", "a"}
	createAndUpdate(t, abandoned)

	c.Sealer = keyed{"b", "ab"}
	if err := c.keep(t.Context(), storedWeb(t, abandoned)); err != nil {
		t.Fatal(err)
	}

	c.Sealer = keyed{"b", "b"}
	wantSealed(t, c, "two", "one")
}
