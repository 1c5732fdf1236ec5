package alert

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/channel"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/journal"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/plan"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// commandTimeout bounds a command's wait for the leader, together with its test message.
const commandTimeout = 6 * channel.Timeout

// AlertAdd stores an alert, once its URL has accepted a test message.
func (a *Alerts) AlertAdd(ctx context.Context, spec api.AlertSpec) (api.Alert, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	alert, err := a.prepare(ctx, spec)
	if err != nil {
		return api.Alert{}, err
	}
	if !spec.NoTest {
		if err := a.deliver(ctx, alert, a.testMessage(alert), nil); err != nil {
			return api.Alert{}, apierror.Unavailable("alert %s was not added, because its test from %s failed: %v (--no-test adds it anyway)",
				alert.Name, a.cfg.Cluster.Self().Name, err)
		}
	}

	key := keyPrefix + alert.Name
	err = store.PutJSON(ctx, a.cfg.Store, []store.Cond{{Key: key}}, map[string]any{key: alert})
	if errdefs.IsConflict(err) {
		return api.Alert{}, nameTaken(alert.Name)
	}
	if err != nil {
		return api.Alert{}, a.cfg.Explain("add alert "+alert.Name, err)
	}

	if !spec.NoTest {
		a.recordTest(ctx, alert, nil)
	}
	return a.describe(alert), nil
}

// prepare checks the request for a new alert, and returns the record to store.
func (a *Alerts) prepare(ctx context.Context, spec api.AlertSpec) (storedAlert, error) {
	if err := api.CheckAlertName(spec.Name); err != nil {
		return storedAlert{}, err
	}
	target, err := channel.Parse(spec.URL, spec.Type)
	if err != nil {
		return storedAlert{}, err
	}

	if spec.Stack != "" && target.Type == api.AlertHeartbeat {
		return storedAlert{}, apierror.Invalid("a heartbeat says only that the cluster is alive: leave out --stack")
	}
	if err := a.checkStack(ctx, spec.Stack); err != nil {
		return storedAlert{}, err
	}

	existing, err := a.list(ctx, store.ReadFromLeader)
	switch {
	case err != nil:
		return storedAlert{}, a.cfg.Explain("add alert "+spec.Name, err)
	case slices.ContainsFunc(existing, func(other storedAlert) bool { return other.Name == spec.Name }):
		return storedAlert{}, nameTaken(spec.Name)
	case len(existing) >= api.MaxAlerts:
		return storedAlert{}, apierror.Invalid("cannot add alert %s: a cluster has at most %d alerts", spec.Name, api.MaxAlerts)
	}

	sealed, err := a.cfg.Sealer.Seal([]byte(spec.URL))
	if err != nil {
		return storedAlert{}, a.cfg.Explain("add alert "+spec.Name, err)
	}
	alert := plan.Alert{ID: rand.Text()[:12], Name: spec.Name, Type: target.Type, Stack: spec.Stack}
	return storedAlert{Alert: alert, Created: time.Now().UTC(), SealedURL: sealed}, nil
}

// checkStack refuses a mistyped name, with which an alert would never be sent. "" stands for all stacks.
func (a *Alerts) checkStack(ctx context.Context, stack string) error {
	if stack == "" {
		return nil
	}
	services, err := object.Services(ctx, a.cfg.Store, store.ReadLocal)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(services, func(s *object.Service) bool { return s.Spec.Labels[api.LabelStack] == stack }) {
		return apierror.Invalid("there is no stack %.80q: see minictl stack ls", stack)
	}
	return nil
}

func nameTaken(name string) error {
	return apierror.Conflict("alert %s already exists. To replace it, first run:\n    minictl alert rm %[1]s", name)
}

// AlertRemove removes an alert.
func (a *Alerts) AlertRemove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	if _, err := a.find(ctx, name); err != nil {
		return err
	}
	if _, err := a.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: keyPrefix + name, Delete: true}}}); err != nil {
		return a.cfg.Explain("remove alert "+name, err)
	}
	return nil
}

// AlertList lists the alerts.
func (a *Alerts) AlertList(ctx context.Context) (list []api.Alert, err error) {
	alerts, err := a.listLatest(ctx)
	for _, alert := range alerts {
		list = append(list, a.describe(alert))
	}
	return list, err
}

func (a *Alerts) describe(alert storedAlert) api.Alert {
	j := a.journal.current()
	delivery := j.Deliveries[alert.ID]
	described := api.Alert{Name: alert.Name, Type: alert.Type, Created: alert.Created, LastSent: delivery.LastSent, Error: delivery.Error}
	if j.IsSilenced(time.Now()) {
		described.SilencedUntil = j.Silence.Until
	}
	described.Stack = alert.Stack
	described.SilencedStacks = slices.DeleteFunc(j.SilencedStacks(time.Now()), func(stack string) bool { return alert.Stack != "" && stack != alert.Stack })
	return described
}

// AlertTest delivers a test message from this host, even during a silence.
func (a *Alerts) AlertTest(ctx context.Context, name string) error {
	alert, err := a.find(ctx, name)
	if err != nil {
		return err
	}

	err = a.deliver(ctx, alert, a.testMessage(alert), nil)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	a.recordTest(ctx, alert, err)
	if err != nil {
		return apierror.Unavailable("the test of alert %s from %s failed: %v", name, a.cfg.Cluster.Self().Name, err)
	}
	return nil
}

func (a *Alerts) testMessage(alert storedAlert) api.AlertMessage {
	return plan.TestMessage(time.Now(), a.cfg.Cluster.Self().Name, alert.Alert)
}

func (a *Alerts) recordTest(ctx context.Context, alert storedAlert, outcome error) {
	a.journal.merge(plan.RecordDelivery(time.Now(), a.journal.current(), alert.Alert, outcome))
	a.journal.sync(ctx, a.managers())
}

// AlertSilence holds back the messages about a stack, or with "" all, for d from now. It needs no leader.
func (a *Alerts) AlertSilence(ctx context.Context, stack string, d time.Duration) error {
	if d < 0 || d > api.MaxAlertSilence {
		return apierror.Invalid("invalid silence of %s: use up to 7 days, or 0 to end a silence", d)
	}

	a.journal.sync(ctx, a.managers()) // the new version must be above theirs
	j := a.journal.current()
	if err := a.checkStack(ctx, stack); err != nil && !j.StackSilences[stack].IsActive(time.Now()) {
		return err
	}

	silence := journal.Silence{Version: max(j.Silence.Version, j.StackSilences[stack].Version) + 1}
	if d > 0 {
		silence.Until = time.Now().Add(d).UTC()
	}
	if stack == "" {
		a.journal.merge(journal.Journal{Silence: silence})
	} else {
		a.journal.merge(journal.Journal{StackSilences: map[string]journal.Silence{stack: silence}})
	}

	if failed := a.journal.sync(ctx, a.managers()); slices.Contains(failed, a.Sender()) {
		return apierror.Unavailable("the manager that sends the alerts has not confirmed the change yet: repeat this command")
	}
	return nil
}

// ProblemHistory lists the last week's problems.
func (a *Alerts) ProblemHistory(ctx context.Context) []api.ProblemRecord {
	a.journal.sync(ctx, a.syncPartners()) // this host may have just come back
	return a.journal.current().History(time.Now())
}

// Starts returns when each open problem began, by api.Finding.Key. It asks no other host.
func (a *Alerts) Starts() map[string]time.Time {
	starts := map[string]time.Time{}
	for _, incident := range a.journal.current().Open() {
		starts[incident.FindingKey()] = incident.Start
	}
	return starts
}

// Findings returns the alerts that cannot be delivered, and a note during a silence. It asks no other host.
func (a *Alerts) Findings(ctx context.Context) (findings []api.Finding) {
	alerts, _ := a.list(ctx, store.ReadLocal) // the status reports an unreadable store by itself
	j := a.journal.current()
	for _, alert := range alerts {
		if why := j.Deliveries[alert.ID].Error; why != "" {
			cause := fmt.Sprintf("Alert %s cannot be delivered: %s.", alert.Name, why)
			findings = append(findings, problem.AlertFailing.New(alert.Name, api.Finding{Cause: cause}))
		}
	}

	if len(alerts) > 0 && j.IsSilenced(time.Now()) {
		cause := "Alerts are silenced until " + j.Silence.Until.Format("2006-01-02 15:04 MST") + "."
		findings = append(findings, problem.AlertsSilenced.New("", api.Finding{Cause: cause}))
	}
	for _, stack := range j.SilencedStacks(time.Now()) {
		findings = append(findings, problem.AlertsSilenced.New(stack, api.Finding{
			Cause: "Alerts about " + stack + " are silenced until " + j.StackSilences[stack].Until.Format("2006-01-02 15:04 MST") + ".",
			Cure:  "minictl alert silence --stack " + problem.Argument(stack) + " 0",
		}))
	}
	return findings
}
