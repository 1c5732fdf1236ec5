package alert

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/channel"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/plan"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// callDeliver has another manager make an attempt, because the sender may be the one host that cannot reach the URL.
var callDeliver = rpc.Call[deliverRequest, api.DeliveryError]{Name: "alert/deliver", Callers: rpc.Managers}

type deliverRequest struct {
	Alert   string           `json:"alert"` // name
	Message api.AlertMessage `json:"message"`
	Done    []int            `json:"done,omitempty"` // see api.DeliveryError
}

// Run keeps this host's journal in step with the other managers' until ctx ends. While this host is the sender, Run also calls
// observe every plan.Interval, and sends the messages.
func (a *Alerts) Run(ctx context.Context, observe func(context.Context) plan.Observation) {
	s := &sender{Alerts: a, observe: observe, outcomes: make(chan outcome)}
	defer s.background.Wait()
	s.background.Go(func() { a.journal.keepSaved(ctx) })

	tick := time.NewTicker(plan.Interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			a.journal.sync(ctx, a.syncPartners()) // first, so that a new sender knows what has been sent
			s.round(ctx)
		case o := <-s.outcomes:
			s.finish(o)
			a.journal.sync(ctx, a.syncPartners())
		case <-ctx.Done():
			return
		}
	}
}

// syncPartners returns the hosts to exchange the journal with: all managers if this host is the sender, and otherwise
// only the sender.
func (a *Alerts) syncPartners() []node.Member {
	self := a.cfg.Cluster.Self()
	managers := a.managers()
	switch {
	case self.IsWorker() || len(managers) == 0:
		return nil
	case managers[0].ID == self.ID:
		return managers
	}
	return managers[:1]
}

// sender is the state of Run. Each attempt has its own goroutine, so that a slow receiver delays no other alert.
type sender struct {
	*Alerts
	observe    func(context.Context) plan.Observation
	tracker    plan.Tracker
	outboxes   map[string]*plan.Outbox // by alert ID
	background sync.WaitGroup
	outcomes   chan outcome
}

type outcome struct {
	outbox  *plan.Outbox
	attempt plan.Attempt
	err     error
}

// round observes the cluster, records the incidents and starts the deliveries that are due, if this host is the sender.
func (s *sender) round(ctx context.Context) {
	j := s.journal.current() // on a demoted host, this erases the journal
	if s.Sender() != s.cfg.Cluster.Self().ID {
		return
	}

	now := time.Now()
	observation := s.observe(ctx)
	if ctx.Err() != nil {
		return
	}
	s.journal.merge(s.tracker.Observe(now, j, observation))

	alerts, err := s.list(ctx, store.ReadLocal)
	if err != nil {
		s.cfg.Log.Debug("read the alerts", "err", err)
		return
	}
	// A cluster that rehearses a restore sends nothing: its heartbeats would hide an outage of the real cluster.
	if !object.IsRehearsal(ctx, s.cfg.Store) {
		s.startAttempts(ctx, plan.Round{Now: now, Observation: observation}, alerts)
	}
}

func (s *sender) startAttempts(ctx context.Context, round plan.Round, alerts []storedAlert) {
	// Rebuild the map, to drop the outboxes of removed alerts.
	outboxes := map[string]*plan.Outbox{}
	for _, alert := range alerts {
		outboxes[alert.ID] = s.outboxes[alert.ID]
		if outboxes[alert.ID] == nil {
			outboxes[alert.ID] = &plan.Outbox{Alert: alert.Alert}
		}
	}
	s.outboxes = outboxes

	for _, alert := range alerts {
		outbox := outboxes[alert.ID]
		round.Journal = s.journal.merge(outbox.MarkDue(round.Now, s.journal.current())).Journal
		attempt, ok := outbox.Next(round)
		if !ok {
			continue
		}

		s.background.Go(func() {
			err := s.makeAttempt(ctx, alert, attempt)
			select {
			case s.outcomes <- outcome{outbox, attempt, err}:
			case <-ctx.Done():
			}
		})
	}
}

func (s *sender) finish(o outcome) {
	if o.err != nil && o.attempt.Retries == 0 {
		s.cfg.Log.Warn("an alert was not delivered, and is tried again", "alert", o.outbox.Alert.Name, "err", o.err)
	}
	s.journal.merge(o.outbox.Finish(time.Now(), s.journal.current(), o.attempt, o.err))
}

// makeAttempt delivers a message from this host. Retries go through the live managers in turn.
func (a *Alerts) makeAttempt(ctx context.Context, alert storedAlert, attempt plan.Attempt) error {
	ctx, cancel := context.WithTimeout(ctx, channel.TimeoutOf(alert.Type)+syncTimeout)
	defer cancel()

	managers := a.managers()
	turn := attempt.Retries % max(len(managers), 1)
	if turn == 0 {
		return a.deliver(ctx, alert, attempt.Message, attempt.Done)
	}
	request := deliverRequest{Alert: alert.Name, Message: attempt.Message, Done: attempt.Done}
	failure, err := callDeliver.Do(ctx, a.cfg.Peers, managers[turn].ID, request)
	if failure.Text != "" {
		return &failure
	}
	return err
}

func (a *Alerts) serveDeliver(ctx context.Context, request deliverRequest) (api.DeliveryError, error) {
	alert, err := a.find(ctx, request.Alert)
	if err == nil {
		err = a.deliver(ctx, alert, request.Message, request.Done)
	}
	if failure, hasDetails := errors.AsType[*api.DeliveryError](err); hasDetails {
		return *failure, nil
	}
	return api.DeliveryError{}, err
}

// deliver is the only place where a URL is unsealed.
func (a *Alerts) deliver(ctx context.Context, alert storedAlert, m api.AlertMessage, done []int) error {
	rawURL, err := a.cfg.Sealer.OpenWithin(ctx, alert.SealedURL)
	if err != nil {
		return errors.New("no manager that is up can decrypt its URL; start the others, or add the alert anew")
	}
	target, err := channel.Parse(string(rawURL), alert.Type)
	if err != nil {
		return err
	}
	target.Done = done
	return a.send(target, ctx, m)
}
