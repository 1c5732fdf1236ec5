package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// A prune publishes events faster than the daemon's own loops can write to the store.
func TestHostReportsVolumesAfterALargePrune(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	initCluster(h)

	const volumes = 3000
	engine, err := client.New(client.WithHost("unix://" + h.SocketPath()))
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	for i := range volumes {
		if _, err := engine.VolumeCreate(t.Context(), client.VolumeCreateOptions{Name: fmt.Sprint("cache", i)}); err != nil {
			t.Fatal(err)
		}
	}
	h.MustMinictl("volume", "prune", "-af")
	if left := strings.Fields(h.MustMinictl("volume", "ls", "-q")); len(left) != 0 {
		t.Fatalf("%d volumes are left", len(left))
	}

	h.MustMinictl("service", "create", "-d", "--name", "db", "--init", "--mount", "source=pgdata,target=/data", "busybox", "sleep", "1d")
	l.Eventually(soon, func() error {
		if out := h.MustMinictl("service", "volumes"); !strings.Contains(out, "pgdata") {
			return errf("the replica is not bound to its volume:\n%s", out)
		}
		return nil
	})
	h.MustMinictl("volume", "copy", "pgdata")
	wantMatch(t, "the copies", h.MustMinictl("volume", "copies"), "pgdata")
}
