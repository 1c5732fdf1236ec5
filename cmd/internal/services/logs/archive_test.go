package logs

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/logarchive"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

type withArchive struct {
	lines
	segments []logarchive.Segment
}

func (h withArchive) list() []logarchive.Segment { return slices.Clone(h.segments) }

func TestArchivedLogs(t *testing.T) {
	t.Parallel()
	releases := []api.Release{
		{Number: 1, State: api.ReleaseDeployed}, {Number: 2, State: api.ReleaseDeployed},
		{Number: 3, State: api.ReleaseDeployed}, {Number: 4, State: api.ReleaseRolledBack},
	}
	failed := []api.ServiceProgress{{Service: "shop_new", Failure: &api.ServiceFailure{Host: "worker"}}}
	s := memstore.New()
	put(t, s, object.KeyStack+"shop", api.Stack{Name: "shop", Releases: releases, Rollout: &api.StackRollout{Services: failed}})
	put(t, s, object.KeyTask+"t", object.Task{
		ID: "t", Service: "shop_web", Name: "shop_web", Slot: 1, Node: "a", Release: releases[1].ID(), Labels: map[string]string{api.LabelStack: "shop"},
	})
	put(t, s, object.KeyStatus+"t", object.Status{Node: "a", State: swarm.TaskStateRunning, Container: "now"})

	segment := func(id, service string, release int) logarchive.Segment {
		origin := logarchive.Origin{Stack: "shop", Service: service, ServiceID: service, Slot: 1, Release: releases[release-1].ID()}
		return logarchive.Segment{ID: id, Origin: origin, LastLine: time.Unix(int64(release), 0)}
	}
	l := &Logs{Store: s, Name: strings.ToUpper}
	l.Members = hosts{
		"a": withArchive{
			lines{"v1": {"1 first"}, "v2": {"2 started", "3 panic"}, "now": {"4 again"}},
			[]logarchive.Segment{segment("v2", "shop_web", 2), segment("v1", "shop_web", 1)},
		},
		"w": withArchive{
			lines{"new": {"5 trace"}, "lie": {"6 forged"}},
			[]logarchive.Segment{segment("new", "shop_new", 4), segment("lie", "shop_web", 4)},
		},
	}
	l.LiveHosts = func() []cluster.Member {
		return []cluster.Member{{Node: node.Node{ID: "a"}}, {Node: node.Node{ID: "w", Name: "worker", Role: node.Worker}}}
	}

	for _, c := range []struct {
		options api.StackLogsOptions
		want    string
	}{
		{api.StackLogsOptions{}, "first, started, panic, again"},
		{api.StackLogsOptions{LogsOptions: api.LogsOptions{Tail: "2"}}, "panic, again"},
		{api.StackLogsOptions{LogsOptions: api.LogsOptions{Tail: "0"}}, ""},
		{api.StackLogsOptions{Release: new(1)}, "first"},
		{api.StackLogsOptions{Release: new(3)}, "started, panic, again"},
		{api.StackLogsOptions{Release: new(4)}, "shop_new.1 trace"},
		{api.StackLogsOptions{Services: []string{"shop_new"}}, "shop_new.1 trace"},
		{api.StackLogsOptions{Release: new(9)}, "no live host has such a log of release 9"},
	} {
		var out strings.Builder
		c.options.Stack = "shop"
		err := l.WriteStack(t.Context(), c.options, &out)
		got := strings.ReplaceAll(readLines(json.NewDecoder(strings.NewReader(out.String())), -1), "shop_web.1 ", "")
		if err != nil || got != c.want {
			t.Errorf("got %s, %v\nwant %s", got, err, c.want)
		}
	}
}
