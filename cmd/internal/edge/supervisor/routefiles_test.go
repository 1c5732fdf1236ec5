package supervisor

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestUnusableSecretLeavesNoPasswords(t *testing.T) {
	s := &Supervisor{cfg: Config{Unseal: func(_ context.Context, sealed []byte) ([]byte, error) {
		if string(sealed) == "locked" {
			return nil, errors.New("no key")
		}
		return sealed, nil
	}}}
	labels := map[string]string{api.LabelRoutes: "a.com:80,auth=team"}
	load := func(content string, previous routeFiles) routeFiles {
		cache := newStoreCache()
		cache.routes = table.Routes([]*object.Service{{Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: labels}}}})
		if content != "" {
			spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: "team"}}
			op, _ := object.Put(object.KeySecret+content, object.Secret{ID: content, Spec: spec, Sealed: []byte(content)})
			if err := cache.apply([]store.Event{{Pair: store.Pair{Key: op.Key, Value: op.Value}}}); err != nil {
				t.Fatal(err)
			}
		}
		return s.loadRouteFiles(t.Context(), cache, previous)
	}

	good := load("ann:{SHA}P8sXUw+lKBR1Z3YIEPcnJ0aPOJs=", routeFiles{})
	if len(good.passwords["team"]) != 1 {
		t.Fatal(good)
	}
	for content, want := range map[string]string{"": "missing", "locked": "no key", "nonsense": "line 1"} {
		if got := load(content, good); len(got.passwords) > 0 || !strings.Contains(got.secretErrors["team"], want) {
			t.Errorf("%q: %+v", content, got)
		}
	}
}
