package plan

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/journal"
)

const (
	heartbeatInterval = time.Minute
	maxRetryDelay     = time.Minute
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
	ID   string        `json:"id"` // new each time that an alert is added
	Name string        `json:"name"`
	Type api.AlertType `json:"type"`
}

// Attempt is one try to deliver a message.
type Attempt struct {
	Message api.AlertMessage // empty for a heartbeat
	Retries int              // how many attempts in a row have failed before

	began     time.Time
	onSuccess []journal.Incident // with the stages that the message brings them to
}

// Round is what an Outbox decides from.
type Round struct {
	Now         time.Time
	Journal     journal.Journal
	Observation Observation
	Alerts      []Alert
}

// Outbox paces one alert's messages. It has no queue: each message is made anew from what the alert has not been told.
type Outbox struct {
	Alert Alert

	isSending bool
	failures  int
	notBefore time.Time
	sent      []time.Time // within stormWindow
	lastOpen  int         // Open of the last message
}

// MarkDue returns the changes that make the open incidents due for the alert. A due incident is sent even if it ends first.
func (o *Outbox) MarkDue(now time.Time, j journal.Journal) (changes journal.Journal) {
	if j.IsSilenced(now) || o.Alert.Type == api.AlertHeartbeat {
		return changes
	}
	for _, incident := range j.Open() {
		if incident.Stages[o.Alert.ID] == journal.NotDue && !isFailureOf(o.Alert, incident) {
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
		// A missing heartbeat raises an alarm, which a silence is meant to prevent.
		o.isSending = j.IsSilenced(now) || isAllWell(r)
		return attempt, o.isSending
	}

	attempt.onSuccess = news(j, r.Observation, o.Alert.ID)
	if j.IsSilenced(now) || len(attempt.onSuccess) == 0 {
		return Attempt{}, false
	}
	attempt.Message = compose(now, r.Observation.Observer, o.Alert.ID, attempt.onSuccess, j)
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
	if err != nil {
		o.notBefore = now.Add(min(time.Duration(o.failures)*Interval, maxRetryDelay))
		o.failures++
		if o.failures < failuresToReport {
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

	changes := RecordDelivery(now, j, o.Alert, nil)
	changes.Incidents = attempt.onSuccess
	return changes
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

// isAllWell ignores the failures of heartbeats, which could never end if they stopped the heartbeats. It also ignores an incident
// that is open only in case its problem returns, which takes minutes for one that has flapped.
func isAllWell(r Round) bool {
	for _, incident := range r.Journal.Open() {
		isOfHeartbeat := slices.ContainsFunc(r.Alerts, func(a Alert) bool { return a.Type == api.AlertHeartbeat && isFailureOf(a, incident) })
		isGone := r.Observation.covers(incident) && !r.Observation.shows(incident)
		if !isOfHeartbeat && !isGone {
			return false
		}
	}
	return true
}

func isFailureOf(alert Alert, incident journal.Incident) bool {
	return incident.Code == problem.AlertFailing.Code && incident.Subject == alert.Name
}

// news returns the incidents that an alert is to hear of now, each with its next stage. The consequences of a problem that goes on
// are worth no message of their own, and wait for the next one.
func news(j journal.Journal, o Observation, alertID string) (incidents []journal.Incident) {
	isOpen := openKeys(j)
	isWorthMessage := false
	for _, incident := range j.Incidents {
		if incident.IsOpen() && !o.shows(incident) {
			continue // it is about to end, or only a manager that was cut off has seen it
		}

		stage := incident.Stages[alertID]
		if next := nextStage(incident, stage); next > stage {
			incidents = append(incidents, incident.WithStage(alertID, next))
			isWorthMessage = isWorthMessage || !isOpen[incident.ExplainedBy]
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
