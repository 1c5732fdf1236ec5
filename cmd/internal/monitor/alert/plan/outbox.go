package plan

import (
	"errors"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/journal"
)

const (
	heartbeatInterval = time.Minute
	maxRetryDelay     = time.Minute
	// refusedRetryDelay applies once a URL seems to be invalid. Chat services ban clients that keep repeating such requests.
	refusedRetryDelay = 30 * time.Minute
	refusedRetryStep  = 5 * time.Minute
	// failuresToReport is how many attempts in a row must fail before the status reports the alert.
	failuresToReport = 3
)

// After stormCount messages within stormWindow, further news is collected for stormPause.
const (
	stormCount  = 20
	stormWindow = time.Hour
	stormPause  = 10 * time.Minute
)

// Alert is a destination of messages.
type Alert struct {
	ID    string        `json:"id"` // new each time that an alert is added
	Name  string        `json:"name"`
	Type  api.AlertType `json:"type"`
	Stack string        `json:"stack,omitempty"` // empty for the whole cluster
}

// concerns reports whether the alert is to hear of one of the open incidents.
func (a Alert) concerns(incident journal.Incident, open []journal.Incident) bool {
	isConsequence := func(other journal.Incident) bool { return other.Stack == a.Stack && other.ExplainedBy == incident.Key }
	isInScope := a.Stack == "" || incident.Stack == a.Stack || slices.ContainsFunc(open, isConsequence)
	return isInScope && !isFailureOf(a, incident)
}

// Attempt is one try to deliver a message.
type Attempt struct {
	Message api.AlertMessage // empty for a heartbeat
	Retries int              // how many attempts in a row have failed before
	Done    []int            // see api.DeliveryError

	began     time.Time
	onSuccess []journal.Incident // with the stages that the message brings them to
}

// Round is what an Outbox decides from.
type Round struct {
	Now         time.Time
	Journal     journal.Journal
	Observation Observation
}

// Outbox paces one alert's messages. It has no queue: each message is made anew from what the alert has not been told.
type Outbox struct {
	Alert Alert

	isSending bool
	failures  int
	notBefore time.Time
	sent      []time.Time      // within stormWindow
	lastOpen  int              // how many problems went on, according to the last message
	done      map[string][]int // by the ID of the last message, if only some recipients have it
}

// MarkDue returns the changes that make the open incidents due for the alert. A due incident is sent even if it ends first.
func (o *Outbox) MarkDue(now time.Time, j journal.Journal) (changes journal.Journal) {
	if j.IsSilenced(now) || o.Alert.Type == api.AlertHeartbeat {
		return changes
	}
	open := j.Open()
	for _, incident := range open {
		isSilenced := j.StackSilences[incident.Stack].IsActive(now) || j.StackSilences[o.Alert.Stack].IsActive(now)
		if incident.Stages[o.Alert.ID] == journal.NotDue && !isSilenced && o.Alert.concerns(incident, open) {
			changes.Incidents = append(changes.Incidents, incident.WithStage(o.Alert.ID, journal.Due))
		}
	}
	return changes
}

// Next returns the attempt to make now, if any. It returns no further attempt until Finish is called.
func (o *Outbox) Next(r Round) (attempt Attempt, ok bool) {
	now, j := r.Now, r.Journal
	if o.isSending || o.notBefore.Sub(now) > Interval/2 {
		return Attempt{}, false
	}

	attempt = Attempt{Retries: o.failures, began: now}
	if o.Alert.Type == api.AlertHeartbeat {
		o.isSending = true
		return attempt, true
	}

	attempt.onSuccess = news(r, o.Alert.ID)
	if j.IsSilenced(now) || len(attempt.onSuccess) == 0 {
		return Attempt{}, false
	}
	attempt.Message = compose(now, r.Observation.Observer, o.Alert.ID, attempt.onSuccess, j)
	attempt.Done = o.done[attempt.Message.ID]
	o.isSending = !o.isThrottled(now, attempt.Message)
	return attempt, o.isSending
}

func (o *Outbox) isThrottled(now time.Time, m api.AlertMessage) bool {
	o.sent = slices.DeleteFunc(o.sent, func(at time.Time) bool { return now.Sub(at) > stormWindow })
	correctsAllClear := o.lastOpen == 0 && m.Open > 0
	return !correctsAllClear && len(o.sent) >= stormCount && now.Sub(o.sent[len(o.sent)-1]) < stormPause
}

// Finish takes an attempt's outcome, and returns the changes to the journal.
func (o *Outbox) Finish(now time.Time, j journal.Journal, attempt Attempt, err error) journal.Journal {
	o.isSending = false
	if err != nil && !o.givesUpOnRecipients(err) {
		delay := o.noteFailure(attempt, err)
		o.notBefore = now.Add(delay)
		if o.failures < failuresToReport && delay <= maxRetryDelay {
			return journal.Journal{}
		}
		return RecordDelivery(now, j, o.Alert, err)
	}

	o.failures = 0
	if o.Alert.Type == api.AlertHeartbeat {
		o.notBefore = attempt.began.Add(heartbeatInterval)
	} else {
		o.sent = append(o.sent, now)
		o.lastOpen = attempt.Message.Open
	}

	changes := RecordDelivery(now, j, o.Alert, err)
	changes.Incidents = attempt.onSuccess
	return changes
}

// givesUpOnRecipients reports whether a mail counts as sent although some recipients lack it. Otherwise one full mailbox would make each
// later message to the others repeat this one.
func (o *Outbox) givesUpOnRecipients(err error) bool {
	const attemptsToOutlastGreylisting = 25
	failure, isAnswer := errors.AsType[*api.DeliveryError](err)
	return isAnswer && len(failure.Done) > 0 && o.failures >= attemptsToOutlastGreylisting
}

// noteFailure returns the pause before the next attempt.
func (o *Outbox) noteFailure(attempt Attempt, err error) time.Duration {
	delay := min(time.Duration(o.failures)*Interval, maxRetryDelay)
	o.failures++

	failure, isAnswer := errors.AsType[*api.DeliveryError](err)
	if !isAnswer {
		return delay
	}
	o.done = map[string][]int{attempt.Message.ID: failure.Done}
	if failure.IsPermanent && o.failures >= failuresToReport {
		// The pause grows, because a receiver behind a proxy gives 404 while it restarts.
		delay = min(time.Duration(o.failures-failuresToReport+1)*refusedRetryStep, refusedRetryDelay)
	}
	if failure.RetryAfter > 0 {
		delay = max(delay, failure.RetryAfter+Interval/2) // Next may be so much early
	}
	return delay
}

// RecordDelivery returns the change that stores a delivery's outcome. A heartbeat that keeps working changes nothing, so that
// an idle cluster writes nothing.
func RecordDelivery(now time.Time, j journal.Journal, alert Alert, err error) journal.Journal {
	delivery := j.Deliveries[alert.ID]
	delivery.Error = ""
	if err != nil {
		delivery.Error = err.Error()
	} else if alert.Type != api.AlertHeartbeat {
		delivery.LastSent = timestamp(now)
	}

	if delivery == j.Deliveries[alert.ID] {
		return journal.Journal{}
	}
	for _, other := range j.Deliveries {
		delivery.Version = max(delivery.Version, other.Version)
	}
	delivery.Version++
	return journal.Journal{Deliveries: map[string]journal.Delivery{alert.ID: delivery}}
}

func isFailureOf(alert Alert, incident journal.Incident) bool {
	return incident.Code == problem.AlertFailing.Code && incident.Subject == alert.Name
}

// news returns the incidents that an alert is to hear of now, each with its next stage. The consequences of a problem that goes on
// wait for the next message, unless visitors notice them.
func news(r Round, alertID string) (incidents []journal.Incident) {
	j, o := r.Journal, r.Observation
	isOpen := openKeys(j)
	isWorthMessage := false
	for _, incident := range j.Incidents {
		if incident.IsOpen() && !o.shows(incident) {
			continue // it is about to end, or only a manager that was cut off has seen it
		}
		if j.StackSilences[incident.Stack].IsActive(r.Now) {
			continue
		}

		stage := incident.Stages[alertID]
		if next := nextStage(incident, stage); next > stage {
			incidents = append(incidents, incident.WithStage(alertID, next))
			isOfSite := len(incident.Sites) > 0 || incident.Code == problem.RouteFailing.Code
			isWorthMessage = isWorthMessage || isOfSite || !isOpen[incident.ExplainedBy]
		}
	}

	if !isWorthMessage {
		return nil
	}
	return incidents
}

func nextStage(incident journal.Incident, stage journal.Stage) journal.Stage {
	// A manager that was cut off saw all other hosts as down. Once it is back, that is nothing to tell.
	isWorthLateMessage := incident.SeenFrom == "" && incident.ExplainedBy == ""

	switch {
	case stage == journal.NotDue:
		return stage
	case incident.IsOpen() && incident.ExplainedBy != "":
		return journal.ConsequenceSent
	case incident.IsOpen() && incident.Severity == api.SeverityError:
		return journal.ErrorSent
	case incident.IsOpen():
		return journal.WarningSent
	case stage > journal.Due || isWorthLateMessage:
		return journal.EndSent
	}
	return stage
}
