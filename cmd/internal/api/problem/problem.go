// Package problem declares everything that minictl can find wrong with a cluster. An api.Finding is one occurrence of a declared
// Problem. The status, doctor, the web page, the metrics, notifications and docs/reference/problems.md all render these declarations.
//
// To add a problem, declare it in this package, make its findings with New, and run make reference.
package problem

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

// Problem is one kind of thing that can be wrong. In Headline and Cure, one word in braces stands for a finding's subject.
type Problem struct {
	Code     string // programs and alert rules match on it, so it never changes
	Severity string // the usual one
	Headline string // one line without a full stop
	Meaning  string // more on when it is reported, for the reference page
	Cure     string // a command, if the same one always helps
	Remedy   string // what to do, in sentences

	// One and Many are the words in the status's first line. Many has a %d, and is left out if One fits any number.
	// {hosts} stands for the size of the cluster. A problem without words counts among the "other problems".
	One, Many string

	// ExplainedBy lists the problems that have this one as a consequence.
	ExplainedBy []Cause
	// Diagnoses lists what doctor's probes may find behind this problem. Doctor reports the diagnosis in its place.
	Diagnoses []*Problem
	// NeedsDiagnosis is set for a mere symptom. Doctor admits it if none of the Diagnoses applies.
	NeedsDiagnosis bool

	area Area
}

// Area is a section of the reference page. Findings of equal severity are listed in the order of the areas.
type Area int

// The areas.
const (
	Cluster Area = iota
	Paths
	Containers
	Services
	Routes
	Data
	Hosts
	Traces
	Other
)

// declared does not change once the package is initialized.
var declared = map[string]*Problem{}

// declare adds a problem to the registry. Problems refer to each other as variables, so the compiler refuses a cycle of causes.
func declare(area Area, p Problem) *Problem {
	if declared[p.Code] != nil {
		panic("problem " + p.Code + " is declared twice")
	}
	p.area = area
	declared[p.Code] = &p
	return &p
}

// ByCode returns the problem with a code, or nil.
func ByCode(code string) *Problem { return declared[code] }

// Of returns a finding's problem. A finding from another release may have none, and gets a Problem without words or causes.
func Of(f api.Finding) *Problem {
	if p := ByCode(f.Code); p != nil {
		return p
	}
	return &Problem{Code: f.Code, area: Other}
}

// New returns an occurrence of the problem. The subject tells it from the problem's other occurrences: it is a name that all hosts
// agree on and that outlasts restarts, or "" for the whole cluster. The declaration fills the fields that details leaves empty.
func (p *Problem) New(subject string, details api.Finding) api.Finding {
	f := details
	f.Code = p.Code
	f.Subject = subject
	f.Severity = cmp.Or(f.Severity, p.Severity)
	f.Headline = untrusted.Line(cmp.Or(f.Headline, fill(p.Headline, subject)))
	f.Cause = cmp.Or(f.Cause, f.Headline+".")
	f.Cure = cmp.Or(f.Cure, fill(p.Cure, Argument(subject)))
	return f
}

// Is reports whether f is an occurrence of the problem.
func (p *Problem) Is(f api.Finding) bool { return f.Code == p.Code }

// IsAny reports whether f is an occurrence of one of the problems.
func IsAny(f api.Finding, problems ...*Problem) bool { return slices.Contains(problems, Of(f)) }

// Count returns the words for n occurrences in a cluster of some hosts.
func (p *Problem) Count(n, hosts int) string {
	words := p.One
	if n > 1 && p.Many != "" {
		words = strings.Replace(p.Many, "%d", strconv.Itoa(n), 1)
	}
	if hosts == 1 {
		return fill(words, "1 host")
	}
	return fill(words, strconv.Itoa(hosts)+" hosts")
}

// fill replaces the word in braces with a subject.
func fill(text, subject string) string {
	before, rest, found := strings.Cut(text, "{")
	if !found {
		return text
	}
	_, after, _ := strings.Cut(rest, "}")
	return before + subject + after
}

// Argument quotes a text for a cure, if a shell would not take it as one word. An empty text stands for no argument.
func Argument(text string) string {
	if text == "" {
		return ""
	}
	return shellword.Quote(text)
}

// Compare orders problems by area, and then by code.
func Compare(a, b *Problem) int {
	return cmp.Or(cmp.Compare(a.area, b.area), cmp.Compare(a.Code, b.Code))
}

// Sort puts the worst findings first, and otherwise keeps their order.
func Sort(findings []api.Finding) {
	slices.SortStableFunc(findings, func(a, b api.Finding) int { return cmp.Compare(weight(b), weight(a)) })
}

// weight grows with a finding's severity.
func weight(f api.Finding) int {
	return slices.Index([]string{api.SeverityNote, api.SeverityWarning, api.SeverityError}, f.Severity)
}
