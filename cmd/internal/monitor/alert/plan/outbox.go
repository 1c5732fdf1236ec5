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

// After stormCount messages within stormWindow, further messages are sent at least stormPause apart.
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

// concerns reports whether an open incident should be sent to the alert. An alert for one stack gets that stack's
// incidents and their causes. No alert gets the incident about its own failing deliveries.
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
	onSuccess []journal.Incident // the message's incidents, with the stages to record after delivery
}

// Round is the input of Outbox.Next.
type Round struct {
	Now         time.Time
	Journal     journal.Journal
	Observation Observation
}

// Outbox decides when to send one alert's messages. It has no queue: each attempt builds a new message from the
// journal's unsent changes.
type Outbox struct {
	Alert Alert

	isSending bool
	failures  int // failed attempts in a row
	notBefore time.Time
	sent      []time.Time      // the times of the deliveries within stormWindow
	lastOpen  int              // the number of open problems that the last delivered message stated
	done      map[string][]int // by message ID: the recipients that a partly failed attempt need not repeat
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

	attempt.onSuccess = incidentsToSend(r, o.Alert.ID)
	if j.IsSilenced(now) || len(attempt.onSuccess) == 0 {
		return Attempt{}, false
	}
	attempt.Message = compose(now, r.Observation.Observer, o.Alert.ID, attempt.onSuccess, j)
	attempt.Done = o.done[attempt.Message.ID]
	o.isSending = !o.isThrottled(now, attempt.Message)
	return attempt, o.isSending
}

// isThrottled reports whether the rate limit delays m. A message with open problems is never delayed if the previous
// message said that all problems were resolved.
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

// noteFailure records a failed attempt, and returns the delay before the next attempt.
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
		delay = max(delay, failure.RetryAfter+Interval/2) // Next may start an attempt Interval/2 early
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

// incidentsToSend returns the incidents to send to an alert now, each with its next stage. An incident that another
// open incident explains triggers no message, unless it affects a site or route. It is included in the next message.
func incidentsToSend(r Round, alertID string) (incidents []journal.Incident) {
	j, o := r.Journal, r.Observation
	isOpen := openKeys(j)
	isWorthMessage := false
	for _, incident := range j.Incidents {
		if incident.IsOpen() && !o.shows(incident) {
			continue // the incident is about to end, or only a partitioned manager has seen it
		}
		if j.StackSilences[incident.Stack].IsActive(r.Now) {
			continue
		}

		stage := incident.Stages[alertID]
		if next := nextStage(incident, stage); next > stage {
			incidents = append(incidents, incident.WithStage(alertID, next))
			affectsVisitors := len(incident.Sites) > 0 || incident.Code == problem.RouteFailing.Code
			isWorthMessage = isWorthMessage || affectsVisitors || !isOpen[incident.ExplainedBy]
		}
	}

	if !isWorthMessage {
		return nil
	}
	return incidents
}

// nextStage returns the stage that an incident would reach if it were sent now.
func nextStage(incident journal.Incident, stage journal.Stage) journal.Stage {
	// An incident that ended before it was sent is still reported, unless it is a consequence or was seen without a
	// leader (SeenFrom). A partitioned manager sees all other hosts as down, which is not worth reporting afterwards.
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
