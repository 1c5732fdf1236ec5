package verdict

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/await"
)

// await returns the verdicts of the poller's services that have not become ready within a minute.
func (p *poller) await() map[string]api.Verdict {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()

	fetch := await.Source(func(_ context.Context, request api.VerdictRequest) (api.VerdictResponse, error) {
		return Respond(request, p.cluster, show)
	})
	return fetch.Await(ctx, []string{"web", "db"}, nil, StablePeriod)
}

func TestAwaitJudgesReplicasAfterAnAbortedUpdate(t *testing.T) {
	for _, state := range []swarm.UpdateState{swarm.UpdateStatePaused, swarm.UpdateStateRollbackCompleted} {
		synctest.Test(t, func(t *testing.T) {
			p := newPoller(t)
			p.web.Update = &swarm.UpdateStatus{State: state}
			p.db.Update = &swarm.UpdateStatus{State: state}
			for range 3 {
				p.addTask(1, swarm.TaskStateFailed)
			}

			unready := p.await()
			if v, ok := unready["db"]; ok {
				t.Errorf("%s: db runs, but its verdict is %+v", state, v)
			}
			if v := unready["web"]; v.FailedTask == nil {
				t.Errorf("%s: web keeps failing, but its verdict is %+v", state, v)
			}
		})
	}
}

func TestAwaitDoesNotTrustAVerdictThatItCouldNotRenew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		hasAnswered := false
		answerOnce := await.Source(func(context.Context, api.VerdictRequest) (api.VerdictResponse, error) {
			if hasAnswered {
				return api.VerdictResponse{}, errdefs.ErrUnavailable
			}
			hasAnswered = true
			return api.VerdictResponse{Verdicts: map[string]api.Verdict{
				"web": {State: api.VerdictReady},
				"db":  {State: api.VerdictFailed, Code: api.VerdictCrashLoop},
			}}, nil
		})

		unready := answerOnce.Await(ctx, []string{"web", "db"}, nil, StablePeriod)
		if v := unready["web"]; !await.IsUnknown(v) {
			t.Errorf("web was seen only once, but its verdict is %+v", v)
		}
		if v := unready["db"]; v.Code != api.VerdictCrashLoop {
			t.Errorf("db's failure is lost: %+v", v)
		}
	})
}
