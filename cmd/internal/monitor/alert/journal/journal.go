// Package journal records the cluster's problems, and which problems were sent to each alert.
//
// Problems must be recorded without a quorum, so the journal is not in the cluster's store. Each manager has a copy and may change
// it. Merge brings the copies together: in any order, it gives the same result. Counters order the changes, because clocks
// may be wrong.
package journal

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// MaxEnded is how many ended incidents a journal keeps.
const MaxEnded = 1000

// maxDeliveries limits Journal.Deliveries, which keeps the entries of removed alerts too.
const maxDeliveries = 5 * api.MaxAlerts

// HistoryPeriod is how far History looks back.
const HistoryPeriod = 7 * 24 * time.Hour

// Journal is a whole journal, or a set of changes to merge into one. A Journal is never modified, so copies may share memory.
type Journal struct {
	Incidents  []Incident          `json:"incidents,omitempty"`  // ordered by ID
	Deliveries map[string]Delivery `json:"deliveries,omitempty"` // by alert ID
	Silence    Silence             `json:"silence,omitzero"`

	StackSilences map[string]Silence `json:"stackSilences,omitempty"` // by stack
}

// ID identifies an incident.
type ID struct {
	Number uint64 `json:"number"` // the incident's first Version
	Key    string `json:"key"`    // the same for each occurrence of a problem
}

// Incident is one occurrence of a problem.
type Incident struct {
	ID
	api.ProblemRecord
	// Version rises with each change, except for changes of Stages.
	Version uint64 `json:"version"`
	// ExplainedBy is the key of the problem that this problem follows from, if any.
	ExplainedBy string   `json:"explainedBy,omitempty"`
	Hosts       []string `json:"hosts,omitempty"`
	// Outage is set if the problem left its service without any replica.
	Outage bool `json:"outage,omitempty"`
	// GoneSince is set while a problem that has flapped is gone, but its incident stays open in case it returns.
	GoneSince time.Time `json:"goneSince,omitzero"`
	// Probed is set if doctor's background probes have found the problem.
	Probed bool             `json:"probed,omitempty"`
	Stages map[string]Stage `json:"stages,omitempty"` // by alert ID
}

// IsOpen reports whether the problem has not ended.
func (i Incident) IsOpen() bool { return i.End.IsZero() }

// WithStage returns the change that advances the incident's stage for one alert.
func (i Incident) WithStage(alertID string, stage Stage) Incident {
	i.Stages = map[string]Stage{alertID: stage}
	return i
}

// Stage is the progress of an incident's notifications to one alert. A stage only advances.
type Stage int

// The stages, in their order.
const (
	NotDue Stage = iota // the alert was silenced, or did not exist
	Due
	ConsequenceSent // it was listed below its cause
	WarningSent
	ErrorSent
	EndSent
)

// Delivery is the outcome of an alert's last deliveries.
type Delivery struct {
	Version  uint64    `json:"version"`
	LastSent time.Time `json:"lastSent,omitzero"`
	Error    string    `json:"error,omitempty"`
}

// Silence holds back all messages until a time.
type Silence struct {
	Version uint64    `json:"version"`
	Until   time.Time `json:"until"`
}

// IsActive reports whether the silence is in effect. A silence far above the maximum length comes from a wrong clock,
// and is ignored.
func (s Silence) IsActive(now time.Time) bool {
	remaining := s.Until.Sub(now)
	return remaining > 0 && remaining <= api.MaxAlertSilence+time.Hour
}

// IsSilenced reports whether all messages are held back.
func (j Journal) IsSilenced(now time.Time) bool { return j.Silence.IsActive(now) }

// SilencedStacks returns the stacks whose messages are held back, sorted.
func (j Journal) SilencedStacks(now time.Time) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(j.StackSilences)), func(stack string) bool { return !j.StackSilences[stack].IsActive(now) })
}

// NextVersion returns the Version for the next change of an incident.
func (j Journal) NextVersion() uint64 {
	var highest uint64
	for _, incident := range j.Incidents {
		highest = max(highest, incident.Version)
	}
	return highest + 1
}

// Open returns the incidents that have not ended.
func (j Journal) Open() (open []Incident) {
	for _, incident := range j.Incidents {
		if incident.IsOpen() {
			open = append(open, incident)
		}
	}
	return open
}

// History returns the problems of the last HistoryPeriod, in the order in which they were recorded.
func (j Journal) History(now time.Time) (records []api.ProblemRecord) {
	for _, incident := range j.Incidents {
		if incident.IsOpen() || now.Sub(incident.End) <= HistoryPeriod {
			incident.End = cmp.Or(incident.End, incident.GoneSince)
			records = append(records, incident.ProblemRecord)
		}
	}
	return records
}

// IsEmpty reports whether merging j would change no journal.
func (j Journal) IsEmpty() bool {
	return len(j.Incidents) == 0 && len(j.Deliveries) == 0 && j.Silence.Version == 0 && len(j.StackSilences) == 0
}

// Digest is equal for equal journals.
func (j Journal) Digest() string {
	sum := sha256.Sum256(encode(j))
	return hex.EncodeToString(sum[:12])
}

// Merge returns the journal that has the changes of both j and other.
func (j Journal) Merge(other Journal) Journal {
	incidents := j.incidentsByID()
	for _, incident := range other.Incidents {
		incidents[incident.ID] = mergeIncident(incidents[incident.ID], incident)
	}

	deliveries := map[string]Delivery{}
	maps.Copy(deliveries, j.Deliveries)
	for id, delivery := range other.Deliveries {
		deliveries[id] = newer(deliveries[id], deliveries[id].Version, delivery, delivery.Version)
	}
	pruneDeliveries(deliveries)

	silences := map[string]Silence{}
	maps.Copy(silences, j.StackSilences)
	for stack, silence := range other.StackSilences {
		silences[stack] = newer(silences[stack], silences[stack].Version, silence, silence.Version)
	}

	return Journal{
		StackSilences: silences,
		Incidents:     pruneAndSort(slices.Collect(maps.Values(incidents))),
		Deliveries:    deliveries,
		Silence:       newer(j.Silence, j.Silence.Version, other.Silence, other.Silence.Version),
	}
}

// ChangesSince returns the changes to merge into an earlier journal to get j.
func (j Journal) ChangesSince(earlier Journal) Journal {
	known := earlier.incidentsByID()
	j.Incidents = slices.DeleteFunc(slices.Clone(j.Incidents), func(incident Incident) bool {
		return bytes.Equal(encode(incident), encode(known[incident.ID]))
	})
	return j
}

func (j Journal) incidentsByID() map[ID]Incident {
	byID := make(map[ID]Incident, len(j.Incidents))
	for _, incident := range j.Incidents {
		byID[incident.ID] = incident
	}
	return byID
}

func mergeIncident(a, b Incident) Incident {
	stages := map[string]Stage{}
	maps.Copy(stages, a.Stages)
	for id, stage := range b.Stages {
		stages[id] = max(stages[id], stage)
	}
	a.Stages = stages
	b.Stages = stages

	// An end is final. If the problem has gone on in another partition, it gets a new incident.
	switch {
	case a.IsOpen() == b.IsOpen():
		return newer(a, a.Version, b, b.Version)
	case a.IsOpen():
		return b
	}
	return a
}

// newer returns the value with the higher version. Between equal versions, every manager makes the same choice.
func newer[T any](a T, versionA uint64, b T, versionB uint64) T {
	if cmp.Or(cmp.Compare(versionA, versionB), bytes.Compare(encode(a), encode(b))) > 0 {
		return a
	}
	return b
}

// pruneAndSort keeps the open incidents and the MaxEnded that ended last.
func pruneAndSort(incidents []Incident) (kept []Incident) {
	slices.SortFunc(incidents, func(a, b Incident) int { return cmp.Or(cmp.Compare(b.Version, a.Version), compareIDs(b, a)) })
	ended := 0
	for _, incident := range incidents {
		if !incident.IsOpen() {
			ended++
		}
		if incident.IsOpen() || ended <= MaxEnded {
			kept = append(kept, incident)
		}
	}

	slices.SortFunc(kept, compareIDs)
	return kept
}

func pruneDeliveries(deliveries map[string]Delivery) {
	newestFirst := slices.SortedFunc(maps.Keys(deliveries), func(a, b string) int {
		return cmp.Or(cmp.Compare(deliveries[b].Version, deliveries[a].Version), strings.Compare(a, b))
	})
	for _, id := range newestFirst[min(len(newestFirst), maxDeliveries):] {
		delete(deliveries, id)
	}
}

func compareIDs(a, b Incident) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), strings.Compare(a.Key, b.Key))
}

func encode[T any](value T) []byte {
	b, _ := json.Marshal(value) // a journal has only strings, numbers and times
	return b
}
