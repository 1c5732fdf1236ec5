package directory

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestChangedNetworks(t *testing.T) {
	web, db := []Service{{Names: []string{"web"}}}, []Service{{Names: []string{"db"}}}
	var d Directory
	d.set(map[string][]Service{"same": web, "left": web, "other": web})

	got := d.set(map[string][]Service{"same": web, "new": web, "other": db})
	if slices.Sort(got); !slices.Equal(got, []string{"left", "new", "other"}) {
		t.Errorf("changed: %v", got)
	}
}

// A service without tasks is known before anything follows the store, and its network is applied once that begins.
func TestLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, log := memstore.New(), slog.New(slog.DiscardHandler)
		defer st.Close()

		s := object.Service{ID: "s"}
		s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "n"}}
		s.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{{NetworkID: "n", Addr: netip.MustParsePrefix("10.0.0.9/24")}}
		op, err := object.Put(object.KeyService+s.ID, s)
		if err == nil {
			_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
		}

		var d Directory
		if d.Load(t.Context(), log, st); err != nil || len(d.On("n")) != 1 {
			t.Fatalf("%+v, %v", d.On("n"), err)
		}

		var applied []string
		go d.Follow(t.Context(), log, st, func(_ context.Context, networks []string) error {
			applied = append(applied, networks...)
			return nil
		})
		if synctest.Wait(); !slices.Equal(applied, []string{"n"}) {
			t.Errorf("applied %v", applied)
		}
	})
}
