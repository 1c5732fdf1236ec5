package alert

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/plan"
)

func found(f api.Finding) plan.Problem { return plan.Problem{Finding: f, Identity: f.Key()} }

func lacking(service string) plan.Problem {
	return found(problem.ReplicaMissing.New(service, api.Finding{Cause: "OUTPUT", Log: []string{"OUTPUT"}, Advice: "OUTPUT"}))
}

func fullDisk(host, severity string) plan.Problem {
	return found(problem.DiskFull.New(host, api.Finding{Hosts: []string{host}, Severity: severity}))
}

func explained(p plan.Problem, by string) plan.Problem {
	p.ExplainedBy = by
	return p
}

func TestProblemIsToldOnceWithItsCureAndItsEnd(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.set(lacking("web"))
		m := w.expect(30*time.Second, "+replica-missing/web")[0]
		if !strings.Contains(m.Text, "\n    minictl service ps --no-trunc web\n") || strings.Contains(fmt.Sprint(m), "OUTPUT") || m.Open != 1 {
			w.t.Errorf("the message is %+v", m)
		}
		w.expect(time.Hour)

		w.set()
		m = w.expect(40*time.Second, "-replica-missing/web")[0]
		if m.Status != api.AlertStatusResolved || m.Open != 0 || !strings.Contains(m.Text, "after 1h0m30s") {
			w.t.Errorf("the message is %+v", m)
		}
		w.expect(time.Hour)
	})
}

func TestShortAndExpectedProblemsAreNotTold(t *testing.T) {
	simulate(t, 3, func(w *world) {
		starting := lacking("web")
		starting.Grace = startGrace
		for range 20 {
			w.set(starting, explained(lacking("worker"), starting.Identity))
			w.expect(2 * time.Minute)
			w.set(lacking("web"), lacking("worker"))
			w.expect(10 * time.Second)
			w.set(lacking("worker"))
			w.expect(20 * time.Second)
			w.set()
			w.expect(time.Minute)
		}
		w.expectHistory("h2")

		w.set(starting)
		w.expect(startGrace+time.Minute, "+replica-missing/web")
	})
}

func TestDeadSenderIsOneMessage(t *testing.T) {
	simulate(t, 3, func(w *world) {
		db, web := explained(lacking("db"), "host-down/h1"), explained(lacking("web"), "host-down/h1")
		w.stop("h1")
		w.expect(5 * time.Second)
		w.set(db, web)
		w.expect(30*time.Second, "+host-down/h1 +replica-missing/db +replica-missing/web")

		w.set(db, explained(lacking("later"), "host-down/h1"))
		w.expect(time.Hour)

		w.start("h1")
		w.set(lacking("db"))
		w.expect(15 * time.Second)
		w.set()
		w.expect(time.Minute, "-host-down/h1 -replica-missing/db -replica-missing/web")
		w.expect(time.Hour)
	})
}

func TestConsequenceThatOutlastsItsCauseIsTold(t *testing.T) {
	simulate(t, 3, func(w *world) {
		w.stop("h3")
		w.set(explained(lacking("db"), "host-down/h3"))
		w.expect(time.Minute, "+host-down/h3 +replica-missing/db")
		w.set(lacking("db"))
		w.expect(time.Minute, "+replica-missing/db")
	})
}

func TestSenderThatKeepsCrashingIsReported(t *testing.T) {
	simulate(t, 3, func(w *world) {
		var messages []api.AlertMessage
		for range 10 {
			w.stop("h1")
			messages = append(messages, w.pass(6*time.Second)...)
			w.start("h1")
			messages = append(messages, w.pass(12*time.Second)...)
		}
		if len(messages) != 1 || messages[0].Title != "Host h1 is down" {
			w.t.Errorf("the messages are %+v", messages)
		}
	})
}

func TestWhatCannotBeSeenHasNotEnded(t *testing.T) {
	simulate(t, 3, func(w *world) {
		w.set(fullDisk("h1", api.SeverityError), lacking("web"))
		w.expect(time.Minute, "+disk-full/h1 +replica-missing/web")

		w.stop("h1")
		w.stop("h2")
		w.set()
		w.expect(time.Minute, "+host-down/h1 +host-down/h2")

		w.stop("h3")
		w.start("h3")
		w.expect(time.Hour)
		w.expectHistory("h3", "disk-full/h1", "replica-missing/web", "host-down/h1", "host-down/h2")
	})
}

func TestHungDiskHoldsUpNoMessage(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.hosts["h1"].journal.write = func(string, []byte) error {
			<-w.t.Context().Done()
			return nil
		}
		w.set(lacking("web"))
		w.expect(30*time.Second, "+replica-missing/web")
	})
}

func TestWarningThatBecomesAnErrorIsToldAgain(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.set(fullDisk("h1", api.SeverityWarning))
		w.expect(time.Minute, "+disk-full/h1")
		w.set(fullDisk("h1", api.SeverityError))
		w.expect(time.Minute, "+disk-full/h1")
		w.set(fullDisk("h1", api.SeverityWarning))
		w.expect(time.Minute)
		w.set(fullDisk("h1", api.SeverityError))
		w.expect(time.Minute)
	})
}

func TestFlappingIsNoStorm(t *testing.T) {
	for period, want := range map[time.Duration]int{10 * time.Second: 1, time.Minute: 5, 5 * time.Minute: 5} {
		simulate(t, 1, func(w *world) {
			messages := 0
			for range time.Hour / period {
				w.set(lacking("web"))
				messages += len(w.pass(period))
				w.set()
				messages += len(w.pass(period))
			}
			if messages != want {
				w.t.Errorf("%d messages in two hours for a change every %s, want %d", messages, period, want)
			}
			w.expect(20*time.Minute, "-replica-missing/web")
		})
	}
}

func TestEverNewProblemsAreCollected(t *testing.T) {
	simulate(t, 1, func(w *world) {
		var messages []api.AlertMessage
		for i := range 60 {
			w.set(lacking(fmt.Sprint("web", i)))
			messages = append(messages, w.pass(time.Minute)...)
		}
		if len(messages) > 30 {
			w.t.Errorf("%d messages in an hour", len(messages))
		}

		w.set()
		ended := 0
		for _, m := range append(messages, w.pass(time.Hour)...) {
			ended += len(m.Ended)
		}
		if ended != 60 {
			w.t.Errorf("%d of 60 problems were told", ended)
		}
	})
}

func TestFailedDeliveryIsRetriedAndIsAProblem(t *testing.T) {
	simulate(t, 3, func(w *world) {
		w.change(func() { w.offline = []string{"h1", "h2", "h3"} })
		w.set(lacking("web"))
		w.expect(time.Minute)
		w.set()
		w.expect(time.Hour)
		if f := w.hosts["h3"].Findings(w.t.Context()); len(f) != 1 || f[0].Key() != "alert-failing/ops" {
			w.t.Errorf("another manager finds %+v", f)
		}

		w.change(func() { w.offline = nil })
		w.expect(70*time.Second, "-replica-missing/web")
		w.expect(time.Hour)
		if f := w.hosts["h3"].Findings(w.t.Context()); len(f) != 0 {
			w.t.Errorf("after the delivery, another manager finds %+v", f)
		}
	})
}

func TestAnotherManagerDeliversForTheSender(t *testing.T) {
	simulate(t, 3, func(w *world) {
		w.change(func() { w.offline = []string{"h1", "h2"} })
		w.set(lacking("web"))
		w.expect(45*time.Second, "+replica-missing/web")
	})
}

func TestCutOffManagerTellsNoOldNews(t *testing.T) {
	for _, name := range []string{"h1", "h3"} {
		for extra := range 12 { // every moment between two retries
			simulate(t, 3, func(w *world) {
				w.change(func() { w.isolated, w.offline = name, []string{name} })
				w.expect(7*time.Minute+time.Duration(extra)*plan.Interval, "+host-down/"+name)
				w.change(func() { w.isolated, w.offline = "", nil })
				w.expect(3*time.Minute, "-host-down/"+name)
				if f := w.hosts["h2"].Findings(w.t.Context()); len(f) != 0 {
					w.t.Errorf("findings remain: %+v", f)
				}
			})
		}
	}
}

func TestSilence(t *testing.T) {
	simulate(t, 3, func(w *world) {
		w.must(w.hosts["h3"].AlertSilence(w.t.Context(), "", 2*time.Hour))
		w.stop("h1")
		w.expect(time.Hour)
		w.start("h1")
		w.set(lacking("web"))
		w.expect(59 * time.Minute)
		w.expect(2*time.Minute, "+replica-missing/web")

		w.must(w.hosts["h1"].AlertSilence(w.t.Context(), "", 2*time.Hour))
		w.set()
		w.expect(time.Hour)
		w.must(w.hosts["h2"].AlertSilence(w.t.Context(), "", 0))
		w.expect(10*time.Second, "-replica-missing/web")
	})
}

func TestHeartbeat(t *testing.T) {
	simulate(t, 3, func(w *world) {
		w.add("pulse", api.AlertHeartbeat)
		expectBeats := func(when string, want int) {
			w.pass(3 * time.Minute)
			w.change(func() { w.beats = 0 })
			w.pass(10 * time.Minute)
			if w.beats != want {
				w.t.Errorf("%s: %d heartbeats in ten minutes, want %d", when, w.beats, want)
			}
		}

		expectBeats("all is well", 10)
		w.change(func() { w.offline = []string{"h1", "h2", "h3"} })
		expectBeats("no way out", 0)
		w.change(func() { w.offline = nil })
		expectBeats("after that", 10)
		w.set(lacking("web"))
		expectBeats("a problem", 10)
		w.must(w.hosts["h1"].AlertSilence(w.t.Context(), "", time.Hour))
		expectBeats("silenced", 10)
	})
}

func TestIdleClusterMakesNoCalls(t *testing.T) {
	simulate(t, 9, func(w *world) {
		w.add("pulse", api.AlertHeartbeat)
		w.set(lacking("web"))
		w.pass(time.Minute)
		w.set()
		w.pass(time.Minute)

		w.change(func() { w.calls = 0 })
		w.expect(5 * time.Minute)
		if w.calls != 0 {
			w.t.Errorf("%d calls between idle hosts", w.calls)
		}
	})
}

func TestHistoryWithoutAlerts(t *testing.T) {
	simulate(t, 3, func(w *world) {
		w.must(w.hosts["h1"].AlertRemove(w.t.Context(), "ops"))
		w.set(lacking("web"))
		w.expect(time.Minute)
		w.set()
		w.expect(time.Minute)

		w.stop("h1")
		w.must(os.WriteFile(w.hosts["h1"].cfg.File, []byte("{damaged"), 0o600))
		w.start("h1")
		w.expectHistory("h1", "replica-missing/web")

		w.change(func() { w.roles["h2"] = node.Worker })
		w.expect(time.Minute)
		if b, err := os.ReadFile(w.hosts["h2"].cfg.File); err != nil || strings.Contains(string(b), "web") {
			w.t.Errorf("a demoted host keeps %s (%v)", b, err)
		}
	})
}

func TestRefusals(t *testing.T) {
	simulate(t, 1, func(w *world) {
		ctx, h := context.Background(), w.hosts["h1"]
		add := func(name, url string) error {
			_, err := h.AlertAdd(ctx, api.AlertSpec{Name: name, URL: url})
			return err
		}

		w.change(func() { w.offline = []string{"h1"} })
		for want, err := range map[string]error{
			"already exists":  add("ops", secretURL),
			"invalid name":    add(secretURL, "ops"),
			"invalid URL":     add("new", "SECRET"),
			"was not added":   add("new", secretURL),
			"no such alert":   h.AlertRemove(ctx, "new"),
			"from h1 failed":  h.AlertTest(ctx, "ops"),
			"invalid silence": h.AlertSilence(ctx, "", 8*24*time.Hour),
		} {
			if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "SECRET") {
				w.t.Errorf("got %v, want %s", err, want)
			}
		}
	})
}
