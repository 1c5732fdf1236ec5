package api

import (
	"regexp"
	"time"

	"github.com/containerd/errdefs"
)

// AlertType says how an alert's URL is called.
type AlertType string

// The types of alerts.
const (
	AlertWebhook   AlertType = "webhook" // a POST of an AlertMessage
	AlertSlack     AlertType = "slack"
	AlertDiscord   AlertType = "discord"
	AlertNtfy      AlertType = "ntfy"
	AlertTelegram  AlertType = "telegram"
	AlertSMTP      AlertType = "smtp"
	AlertHeartbeat AlertType = "heartbeat" // a GET every minute, which says that the cluster is alive
)

// Limits of alerts.
const (
	MaxAlerts       = 20
	MaxAlertURL     = 4096 // bytes
	MaxAlertSilence = 7 * 24 * time.Hour
)

var alertName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,63}$`)

// CheckAlertName refuses an invalid name. The error does not repeat the name, which may be a secret URL in the wrong place.
func CheckAlertName(name string) error {
	if !alertName.MatchString(name) {
		return errdefs.ErrInvalidArgument.WithMessage("invalid name for an alert: use up to 64 letters, digits and _.- as in ops")
	}
	return nil
}

// AlertSpec is the request for a new alert.
type AlertSpec struct {
	Name   string    `json:"Name"`
	URL    string    `json:"URL"`
	Type   AlertType `json:"Type,omitempty"`   // by default, the URL decides
	NoTest bool      `json:"NoTest,omitempty"` // add the alert without first delivering a test message
	Stack  string    `json:"Stack,omitempty"`  // report only this stack's problems, and their causes
}

// Alert is a destination for messages about problems. No route returns its URL.
type Alert struct {
	Name          string    `json:"Name"`
	Type          AlertType `json:"Type"`
	Created       time.Time `json:"Created"`
	LastSent      time.Time `json:"LastSent,omitzero"` // not recorded for a heartbeat
	Error         string    `json:"Error,omitempty"`   // why the last delivery failed
	SilencedUntil time.Time `json:"SilencedUntil,omitzero"`

	Stack          string   `json:"Stack,omitempty"`
	SilencedStacks []string `json:"SilencedStacks,omitempty"` // among those that the alert reports on
}

// AlertSilence is the request to hold back messages. A Duration of 0 ends the silence.
type AlertSilence struct {
	Duration time.Duration `json:"Duration"`
}

// The values of AlertMessage.Status.
const (
	AlertStatusProblem  = "problem"
	AlertStatusResolved = "resolved"
	AlertStatusTest     = "test"
)

// AlertMessage is the body of a webhook's POST. The other types of alerts get its Title and Text.
type AlertMessage struct {
	ID      string          `json:"id"` // the same if the message is sent again
	Status  string          `json:"status"`
	Sender  string          `json:"sender"` // the name of the manager that saw the problems
	Time    time.Time       `json:"time"`
	Title   string          `json:"title"` // one line
	Text    string          `json:"text"`  // the whole message, without markup
	Started []ProblemRecord `json:"started"`
	Ended   []ProblemRecord `json:"ended"`
	Open    int             `json:"open"` // how many of the announced problems have not ended
}

// ProblemRecord is one occurrence of a problem, in the history or in a message. It holds no output of a container.
type ProblemRecord struct {
	Code     string    `json:"code"`
	Subject  string    `json:"subject"`
	Severity string    `json:"severity"`
	Headline string    `json:"headline"`
	Cure     string    `json:"cure"`         // a command
	On       string    `json:"on,omitempty"` // the host to run Cure on; empty for any manager
	Start    time.Time `json:"start"`
	End      time.Time `json:"end,omitzero"`
	// SeenFrom names the manager that saw the problem, if that manager had no leader, and so may itself have been cut off.
	SeenFrom string `json:"seenFrom,omitempty"`

	Cause   string   `json:"cause,omitempty"` // a sentence, for the problems of services and routes
	Stack   string   `json:"stack,omitempty"`
	Release int      `json:"release,omitempty"` // the stack's, if that is at most a day old
	Sites   []string `json:"sites,omitempty"`   // the first few routes that have no replica
}

// DeliveryError says why a receiver has not accepted a message, and what that means for the next attempt.
type DeliveryError struct {
	Text        string
	RetryAfter  time.Duration `json:",omitempty"`
	IsPermanent bool          `json:",omitempty"` // the URL seems to be no longer valid
	Done        []int         `json:",omitempty"` // the positions of the mail's recipients that need no further attempt
}

func (e *DeliveryError) Error() string { return e.Text }

// FindingKey returns the Key of the finding that the record was made from.
func (r ProblemRecord) FindingKey() string { return Finding{Code: r.Code, Subject: r.Subject}.Key() }
