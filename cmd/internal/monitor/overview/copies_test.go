package overview

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestLateAndFailedCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newest := &api.VolumeCopy{Host: "b", Time: time.Now().Add(-3 * time.Hour)}
		o := (&cluster{status: hosts("a", "b")}).overview()
		o.cfg.Copies = func(context.Context) ([]api.VolumeCopyStatus, error) {
			return []api.VolumeCopyStatus{
				{Volume: "plain"}, {Volume: "fine", Newest: newest}, {Volume: "pg", Host: "a", Newest: newest, Late: true},
				{Volume: "x;y", Failure: "no\nroom"}, {Volume: "x y", Failure: "the same name"},
			}, nil
		}

		v := o.Look(t.Context())
		got := []string{v.Verdict}
		for _, f := range v.Findings {
			got = append(got, f.Cause+" "+f.Cure)
		}

		want := []string{
			"2 volumes not copied on schedule",
			"The copy of volume pg is late. Its newest copy, on b, is from 3 hours ago. minictl volume copy pg",
			"Copying volume x_y has failed: no room. It has no copy. No host that is up has the volume. minictl volume copies x_y",
		}
		if !slices.Equal(got, want) || len(v.Copies) != 4 {
			t.Errorf("%q, of %d volumes\nwant %q", got, len(v.Copies), want)
		}
	})
}

func TestFindingsOfCopies(t *testing.T) {
	hourly := &api.CopySchedule{Every: time.Hour}
	for want, status := range map[string]api.VolumeCopyStatus{
		"note volume-unprotected ":                                          {Risk: api.RiskNoCopy, RiskExpected: true},
		"warning volume-unprotected minictl volume copy pg":                 {Risk: api.RiskNoCopy},
		"warning volume-unprotected minictl volume copy pg HOST --every 1h": {Risk: api.RiskSameHost},
		"warning no-room-to-restore minictl --node a system df":             {Risk: api.RiskNoRoom},
		"warning volume-reverted minictl volume restore pg --at 1234":       {RevertedFrom: "1234"},
		"warning copy-damaged minictl volume copies pg":                     {DamagedCount: 1},
		"warning copy-exposed minictl volume copies rm pg --from b":         {ExposedOn: []string{"b"}},

		"warning copy-pause-long minictl volume reflinks enable pg":                 {Newest: &api.VolumeCopy{Pause: 7 * time.Second, NeedsReflinks: "pg"}},
		"warning copy-pause-long minictl volume copy pg --every 1h --max-pause 30s": {Newest: &api.VolumeCopy{Pause: 7 * time.Second}},
	} {
		status.Volume, status.Host, status.Schedule = "pg", "a", hourly
		var got []string
		findCopyFaults(View{Copies: []api.VolumeCopyStatus{status}}, func(f api.Finding) { got = append(got, f.Severity+" "+f.Code+" "+f.Cure) })
		if !slices.Equal(got, []string{want}) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFindingsOfDefaultCopies(t *testing.T) {
	byDefault := &api.CopySchedule{Every: time.Hour, Default: true}
	first := api.VolumeCopyStatus{Volume: "pg", Host: "a", Schedule: byDefault, Risk: api.RiskNoCopy, RiskExpected: true}
	if got := (View{}).protectionFaults(first); len(got) > 0 {
		t.Errorf("before the first copy: %+v", got)
	}

	onlyWorkers := api.VolumeCopyStatus{Volume: "pg", Host: "a", Risk: api.RiskSameHost}
	if got := (View{}).protectionFaults(onlyWorkers); len(got) != 1 || got[0].Cure != "minictl volume copy pg HOST --every 1h" {
		t.Errorf("without another manager: %+v", got)
	}

	tooLarge := api.VolumeCopyStatus{Volume: "pg", Host: "a", Schedule: byDefault, Risk: api.RiskNoCopy, Failure: "no room"}
	if got := (View{}).protectionFaults(tooLarge); len(got) != 1 || !got[0].IsProblem() || got[0].Advice != api.HowToDecideCopies {
		t.Errorf("without room: %+v", got)
	}
}
