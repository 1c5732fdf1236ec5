package problem

import (
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Incident is a finding together with the findings that follow from it.
type Incident struct {
	api.Finding
	Effects []api.Finding
}

// Incidents puts each finding under its cause, and keeps their order. A finding whose cause is not on the list stands by itself.
func Incidents(findings []api.Finding) []Incident {
	isRoot := map[string]bool{}
	for _, f := range findings {
		if f.ExplainedBy == "" {
			isRoot[f.Key()] = true
		}
	}

	var incidents []Incident
	effects := map[string][]api.Finding{}
	for _, f := range findings {
		if isRoot[f.ExplainedBy] {
			effects[f.ExplainedBy] = append(effects[f.ExplainedBy], f)
		} else {
			incidents = append(incidents, Incident{Finding: f})
		}
	}
	for i := range incidents {
		incidents[i].Effects = effects[incidents[i].Key()]
	}
	return incidents
}

// maxTitle is the length up to which a finding's cause is read at a glance.
const maxTitle = 100

// Text is a finding's words as the status, doctor and the page show them. The cure follows on a line of its own.
type Text struct {
	Title  string // a short sentence
	Detail string // may be empty
	Advice string // may be empty
}

// Describe returns a finding's words. A long cause stands under the headline. A short one would only repeat it, and takes its place.
func Describe(f api.Finding) Text {
	text := Text{Title: f.Cause, Advice: f.Advice}
	isLongProblem := f.IsProblem() && len(f.Cause) > maxTitle
	beginsWithHeadline := strings.HasPrefix(f.Cause, strings.TrimSuffix(f.Headline, "…"))
	if isLongProblem && !beginsWithHeadline {
		text.Title = f.Headline + "."
		text.Detail = f.Cause
	}
	if f.IsProblem() && f.Cure == "" && f.Advice == "" {
		text.Advice = Of(f).Remedy
	}
	return text
}
