package alert

import (
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/plan"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func ofStack(stack string, p plan.Problem) plan.Problem {
	p.Stack = stack
	return p
}

func TestOutageIsSentDespiteAnOpenIncident(t *testing.T) {
	simulate(t, 1, func(w *world) {
		for range 3 {
			w.set(lacking("web"))
			w.pass(time.Minute)
			w.set()
			w.pass(time.Minute)
		}
		if history := w.hosts["h1"].ProblemHistory(w.t.Context()); history[len(history)-1].End.IsZero() {
			w.t.Errorf("the history has a problem that goes on: %+v", history)
		}

		outage := ofStack("shop", lacking("web"))
		outage.Outage, outage.Sites, outage.Release, outage.Reason = true, []string{"shop.test"}, 7, "It exits with 73."
		w.set(outage)
		m := w.expect(time.Minute, "+replica-missing/web")[0]
		for _, want := range []string{"shop.test is down", "exits with 73", "release 7 of shop"} {
			if !strings.Contains(m.Title+m.Text, want) {
				w.t.Errorf("%q is missing from %s\n%s", want, m.Title, m.Text)
			}
		}
		w.expect(time.Hour)
	})
}

func TestNoAllClearBeforeTheNextProblem(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.set(ofStack("shop", lacking("worker")))
		w.expect(time.Minute, "+replica-missing/worker")

		next := ofStack("shop", lacking("web"))
		next.Grace = 2 * time.Minute
		w.set(next)
		w.expect(90 * time.Second)
	})
}

func TestAlertAndSilenceOfOneStack(t *testing.T) {
	simulate(t, 3, func(w *world) {
		ctx, h := w.t.Context(), w.hosts["h2"]
		if h.AlertSilence(ctx, "shop", time.Hour) == nil {
			w.t.Error("an unknown stack was silenced")
		}
		service := &object.Service{ID: "web"}
		service.Spec.Labels = map[string]string{api.LabelStack: "shop"}
		op, err := object.Put(object.KeyService+service.ID, service)
		w.must(err)
		_, err = h.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{op}})
		w.must(err)
		_, err = h.AlertAdd(ctx, api.AlertSpec{Name: "shop", URL: secretURL, Stack: "shop", NoTest: true})
		w.must(err)

		w.must(h.AlertSilence(ctx, "shop", time.Hour))
		w.set(ofStack("shop", lacking("web")), ofStack("staging", lacking("job")))
		w.expect(59*time.Minute, "+replica-missing/job")
		w.expect(2*time.Minute, "+replica-missing/web", "+replica-missing/web")
	})
}

func TestReceiversLimitsAreHeeded(t *testing.T) {
	for name, c := range map[string]struct {
		refusal api.DeliveryError
		most    int // attempts in an hour
	}{
		"Retry-After":       {api.DeliveryError{Text: "429", RetryAfter: 10 * time.Minute}, 6},
		"a deleted webhook": {api.DeliveryError{Text: "404", IsPermanent: true}, 7},
	} {
		simulate(t, 3, func(w *world) {
			w.change(func() { w.refusal = &c.refusal })
			w.set(lacking("web"))
			if attempts := len(w.pass(time.Hour)); attempts < 2 || attempts > c.most {
				w.t.Errorf("%s: %d attempts in an hour", name, attempts)
			}
		})
	}
}
