package alert

import (
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

func TestGraceOfAService(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		release api.Release
		updated time.Time
		replica servicestatus.State
		want    time.Duration
	}{
		"starts in a deploy":        {api.Release{Number: 2, State: api.ReleaseDeploying}, time.Time{}, servicestatus.Starting, startGrace},
		"crashes in a deploy":       {api.Release{Number: 2, State: api.ReleaseDeploying}, now, servicestatus.Failing, restartGrace},
		"crashes in a first deploy": {api.Release{Number: 1, State: api.ReleaseDeploying}, now, servicestatus.Failing, startGrace},
		"crashes after a deploy":    {api.Release{Number: 1, State: api.ReleaseDeployed}, now, servicestatus.Failing, 0},
		"starts in a rollback":      {api.Release{Number: 2, State: api.ReleaseRollingBack}, now, servicestatus.Starting, 0},
		"was just scaled":           {api.Release{}, now, servicestatus.Starting, startGrace},
		"finds no host":             {api.Release{}, now, servicestatus.Waiting, 0},
		"starts unasked":            {api.Release{}, now.Add(-time.Hour), servicestatus.Starting, 0},
	} {
		count := servicestatus.Count{Wanted: 1, Replicas: []servicestatus.Replica{{State: tt.replica}}}
		o := Observe(overview.View{
			At:       now,
			Services: []overview.Service{{Name: "web", Stack: "shop", Updated: tt.updated, Count: count}},
			Releases: map[string]api.Release{"shop": tt.release},
			Findings: []api.Finding{problem.ReplicaMissing.New("web", api.Finding{Service: "web"}), problem.MixedVersions.New("", api.Finding{})},
		}, nil)
		if len(o.Problems) != 1 || o.Problems[0].Grace != tt.want {
			t.Errorf("%s: %+v, want a grace of %s", name, o.Problems, tt.want)
		}
	}
}

func TestUpdateThatLeavesVisitorsUnservedIsToldSoon(t *testing.T) {
	missing := problem.ReplicaMissing.New("web", api.Finding{Service: "web"})
	count := servicestatus.Count{Wanted: 1, Replicas: []servicestatus.Replica{{State: servicestatus.Starting}}}
	o := Observe(overview.View{
		Services: []overview.Service{{Name: "web", Update: "update in progress", Count: count}},
		Routes:   []api.RouteStatus{{Route: api.Route{Host: "shop.test", Port: 80}, Service: "web"}},
		Findings: []api.Finding{missing, problem.RouteFailing.New("shop.test", api.Finding{Service: "web", ExplainedBy: missing.Key()})},
	}, nil)
	for i := range 2 {
		if p := o.Problems[i]; p.Grace != outageGrace || p.ExplainedBy != "" {
			t.Errorf("%+v", p)
		}
	}
}

func TestRestartingDaemonHasMoreGraceThanADeadHost(t *testing.T) {
	for onlyDaemon, want := range map[bool]time.Duration{true: restartGrace, false: 0} {
		v := overview.View{Hosts: []overview.Host{{ClusterNodeStatus: api.ClusterNodeStatus{Name: "h2"}, OnlyDaemon: onlyDaemon}}}
		if got := grace(v, problem.HostDown.New("h2", api.Finding{})); got != want {
			t.Errorf("only the daemon is down: %t; grace %s, want %s", onlyDaemon, got, want)
		}
	}
}

func TestCrashLoopAndMissingReplicaAreOneProblem(t *testing.T) {
	web := api.Finding{Service: "web"}
	if a, b := identity(problem.CrashLoop.New("web", web)), identity(problem.ReplicaMissing.New("web", web)); a != b {
		t.Errorf("%s and %s", a, b)
	}
}

func TestWorkerMayFinishItsJob(t *testing.T) {
	count := servicestatus.Count{Wanted: 1, Replicas: []servicestatus.Replica{{State: servicestatus.Starting}}}
	o := Observe(overview.View{
		Services: []overview.Service{{Name: "worker", Update: "update in progress", Count: count, StopGrace: time.Hour}},
		Findings: []api.Finding{problem.ReplicaMissing.New("worker", api.Finding{Service: "worker"})},
	}, nil)
	if grace := o.Problems[0].Grace; grace <= time.Hour {
		t.Errorf("the grace is %s", grace)
	}
}

func TestStoppedReplicaIsToldLateButItsVisitorsErrorsAtOnce(t *testing.T) {
	findings := []api.Finding{
		problem.ReplicaStopped.New("db", api.Finding{Service: "db", Stack: "shop"}),
		problem.ReplicaUnhealthy.New("web", api.Finding{Service: "web", Stack: "shop"}),
		problem.RouteFailing.New("shop.test", api.Finding{Service: "web", Stack: "shop"}),
	}
	problem.Explain(findings)
	got := Observe(overview.View{Findings: findings}, nil).Problems
	if got[0].Grace != stopGrace || got[1].ExplainedBy != got[0].Identity || got[2].Grace != 0 || got[2].ExplainedBy != "" {
		t.Errorf("%+v", got)
	}
}
