package stats

import (
	"slices"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestServiceHasOnlyItsOwnProblemsAndTheirState(t *testing.T) {
	now := time.Now()
	services := []*object.Service{{}, {}}
	services[0].Spec.Name = "shop_web"
	services[1].Spec.Name = "shop_db"
	problems := []api.ProblemRecord{
		{Subject: "shop_web", Stack: "shop", Headline: "own", End: now},
		{Subject: "shop_web.1 on h1", Stack: "shop", Headline: "own replica"},
		{Subject: "shop_db", Stack: "shop", Headline: "neighbour"},
		{Subject: "shop_db.1 on h1", Stack: "shop", Headline: "neighbour's replica"},
		{Subject: "proxy", Cause: "It fails.", Headline: "service without a stack"},
		{Subject: "shop_db", Headline: "host"},
	}

	var got []string
	for _, event := range problemEvents(problemsAround("shop_web", "shop", problems, services), now) {
		got = append(got, event.Text)
	}
	if want := []string{"own (resolved)", "own replica (ongoing)", "host (ongoing)"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestKillIsListedOnce(t *testing.T) {
	now := time.Now()
	kill := func(service string, at time.Time) api.StatsEvent {
		return api.StatsEvent{Time: at, End: at.Add(time.Minute), Text: killText(service)}
	}
	exits := []api.ReplicaExit{{Service: "web", First: now, Time: now, Reason: api.TaskOutOfMemory}, {Service: "db", First: now, Time: now}}
	want := []api.StatsEvent{kill("web", now.Add(-time.Hour)), kill("db", now)}

	if got := withoutKillsOf(exits, append(slices.Clone(want), kill("web", now)), time.Minute); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
