package plan

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/advice"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/journal"
)

// TestMessage returns the message of `minictl alert test`.
func TestMessage(now time.Time, sender string, alert Alert) api.AlertMessage {
	m := newMessage(now, sender, alert.ID+now.String())
	m.Status = api.AlertStatusTest
	m.Title = "Test of the alert " + alert.Name
	m.Text = m.Title + "\nThe cluster's problems will be reported here.\n\n" + signature(m)
	return m
}

// newMessage returns an empty message whose ID follows from identity.
func newMessage(now time.Time, sender, identity string) api.AlertMessage {
	sum := sha256.Sum256([]byte(identity))
	return api.AlertMessage{
		ID: hex.EncodeToString(sum[:12]), Sender: sender, Time: timestamp(now), Started: []api.ProblemRecord{}, Ended: []api.ProblemRecord{},
	}
}

// compose returns the message that reports the given incidents to an alert.
func compose(now time.Time, sender, alertID string, incidents []journal.Incident, j journal.Journal) api.AlertMessage {
	var identity strings.Builder
	for _, incident := range incidents {
		fmt.Fprintln(&identity, alertID, incident.ID, incident.Stages[alertID])
	}
	m := newMessage(now, sender, identity.String())

	byImportance := func(a, b journal.Incident) int { return cmp.Compare(rank(a), rank(b)) }
	for _, incident := range slices.SortedStableFunc(slices.Values(incidents), byImportance) {
		if incident.IsOpen() {
			m.Started = append(m.Started, incident.ProblemRecord)
		} else {
			m.Ended = append(m.Ended, incident.ProblemRecord)
		}
	}
	for _, incident := range j.Merge(journal.Journal{Incidents: incidents}).Open() {
		if incident.Stages[alertID] > journal.Due {
			m.Open++
		}
	}

	if len(m.Started) > 0 {
		m.Status = api.AlertStatusProblem
		m.Title = title(m.Started)
	} else {
		m.Status = api.AlertStatusResolved
		m.Title = "Resolved: " + title(m.Ended)
	}
	m.Text = text(m)
	return m
}

// rank puts errors before warnings, and both before consequences.
func rank(incident journal.Incident) int {
	switch {
	case incident.ExplainedBy != "":
		return 2
	case incident.Severity != api.SeverityError:
		return 1
	}
	return 0
}

// title returns the first record's headline. If any record names a site that is down, the title starts with that site.
func title(records []api.ProblemRecord) string {
	line := records[0].Headline
	if i := slices.IndexFunc(records, func(r api.ProblemRecord) bool { return len(r.Sites) > 0 }); i >= 0 {
		line = records[i].Sites[0] + " is down: " + line
	}
	if len(records) == 1 {
		return line
	}
	return fmt.Sprintf("%s (and %d more)", line, len(records)-1)
}

// details returns the lines about a problem's affected sites, cause and preceding release.
func details(record api.ProblemRecord) (lines []string) {
	if len(record.Sites) > 0 {
		lines = append(lines, "  Down for visitors: "+strings.Join(record.Sites, ", "))
	}
	if record.Cause != "" {
		lines = append(lines, "  "+record.Cause)
	}
	if record.Release > 0 {
		lines = append(lines, fmt.Sprintf("  This follows release %d of %s.", record.Release, record.Stack))
	}
	return lines
}

func text(m api.AlertMessage) string {
	var lines []string
	for _, record := range m.Started {
		lines = append(lines, strings.ToUpper(record.Severity)+": "+record.Headline)
		lines = slices.Concat(lines, details(record), cure(record))
	}
	for _, record := range m.Ended {
		lines = append(lines, fmt.Sprintf("RESOLVED after %s: %s", max(record.End.Sub(record.Start), 0), record.Headline))
	}

	if earlier := m.Open - len(m.Started); earlier > 0 {
		lines = append(lines, "", fmt.Sprintf("Earlier problems that go on: %d", earlier), "    minictl cluster status")
	}
	return strings.Join(append(lines, "", signature(m)), "\n")
}

// cure returns the lines that say what to do about a problem.
func cure(record api.ProblemRecord) (lines []string) {
	if declared := problem.ByCode(record.Code); declared != nil && declared.Remedy != "" && record.Cure == "" {
		lines = append(lines, "  "+declared.Remedy)
	}
	if portable := advice.OnHost(record.On, record.Cure); advice.IsPortable(portable) {
		return append(lines, "    "+portable)
	}
	if record.Cure != "" && record.On != "" {
		lines = append(lines, "  On "+record.On+":")
	}
	return append(lines, "    "+cmp.Or(record.Cure, api.CureSeeStatus))
}

func signature(m api.AlertMessage) string {
	return "From minictl on " + m.Sender + ", " + m.Time.Format("2006-01-02 15:04 MST")
}
