package announce_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
)

// TestAskedBeforePublished: a container asks for a name in the moment before it is published, and is told that there is none.
// That is not what the next one is told.
func TestAskedBeforePublished(t *testing.T) {
	hosts, ov := hosttest.NewCluster(t, 1)
	h := hosts[0]
	ep := state.Endpoint{ID: state.NewID(), NetworkID: ov, Driver: netdriver.TypeOverlay, Global: true}
	var asked *dnsd.Zone
	h.Cluster.BeforePublish = func() { asked = h.Names.Zone(ep, directory.Scope{}) }
	web := cluster.Record{ID: ep.ID, Network: ov, Name: "web"}
	h.Announcer.Publish(t.Context(), []cluster.Record{web}, nil)
	if asked == nil || h.Names.Zone(ep, directory.Scope{}) == asked {
		t.Error("what was answered before a name was published is still answered")
	}
	h.Announcer.Publish(t.Context(), nil, []string{ep.ID})
	if h.Names.Zone(ep, directory.Scope{}) == asked {
		t.Error("a name is still answered that was taken back")
	}
}

// Starting a container warns that containers on a host without a daemon may not reach it.
func TestUnattended(t *testing.T) {
	hosts, ov := hosttest.NewCluster(t, 1)
	h := hosts[0]
	far := func(network string, alive bool) []cluster.Owned {
		return []cluster.Owned{{Record: cluster.Record{ID: "far", Network: network}, Owner: "b", Alive: alive}}
	}
	fresh := func() []cluster.Record { return []cluster.Record{{ID: state.NewID(), Network: ov, Name: "web"}} }
	for _, c := range []struct {
		what    string
		state   cluster.State
		records []cluster.Owned
		put     []cluster.Record
		want    int
	}{
		{"its daemon runs", cluster.Up, far(ov, true), fresh(), 0},
		{"its daemon is away", cluster.DaemonDown, far(ov, true), fresh(), 1},
		{"the host is gone", cluster.Down, far(ov, false), fresh(), 0},
		{"it has none there", cluster.DaemonDown, nil, fresh(), 0},
		{"one goes", cluster.DaemonDown, far(ov, true), nil, 0},
	} {
		h.Cluster.Remote = c.records
		h.Cluster.Hosts = []cluster.Member{{Node: h.Cluster.Node, State: cluster.Up}, {Node: cluster.Node{ID: "b", Name: "host2"}, State: c.state}}
		if got := h.Announcer.Publish(t.Context(), c.put, []string{"x"}); len(got) != c.want || c.want > 0 && !strings.Contains(got[0], "not running on host2") {
			t.Errorf("%s: %q", c.what, got)
		}
	}
}

func TestOnlyASlowLeaderCausesProbes(t *testing.T) {
	hosts, _ := hosttest.NewCluster(t, 1)
	h := hosts[0]
	synctest.Test(t, func(t *testing.T) {
		for requestTime, want := range map[time.Duration]int32{20 * time.Millisecond: 0, time.Second: 1} {
			done := h.Announcer.ProbeIfSlow()
			<-time.After(requestTime)
			done()

			<-time.After(time.Minute)
			if got := h.Cluster.Probes.Swap(0); got != want {
				t.Errorf("%d probes for a request of %v, want %d", got, requestTime, want)
			}
		}
	})
}
