package api

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/advice"
)

// Severities of a Finding.
const (
	SeverityError   = "error"   // something does not work
	SeverityWarning = "warning" // something will not work, or works badly
	SeverityNote    = "note"    // nothing is wrong, but it may surprise
)

// NeedsLeader says what stops while a cluster has no leader.
const NeedsLeader = "the replicas of a lost host are not replaced, scheduled jobs and copies wait, certificates are not renewed, " +
	"and services, stacks and networks cannot be changed"

// Finding is a problem and its remedy. Package problem declares the problems, and makes their findings.
type Finding struct {
	// Code and Subject identify the finding, on every host and for as long as it lasts.
	Code        string `json:"Code,omitempty"`        // listed in docs/reference/problems.md
	Subject     string `json:"Subject,omitempty"`     // such as a host's name; empty for the whole cluster
	Headline    string `json:"Headline,omitempty"`    // one line, which never holds a container's output
	ExplainedBy string `json:"ExplainedBy,omitempty"` // the Key of the finding that this one follows from

	Severity string    `json:"Severity"`
	Cause    string    `json:"Cause"`          // a sentence
	Cure     string    `json:"Cure,omitempty"` // a command that fixes the problem or shows details
	Since    time.Time `json:"Since,omitzero"`
	Hosts    []string  `json:"Hosts,omitempty"` // names

	Service   string   `json:"Service,omitempty"` // name
	Stack     string   `json:"Stack,omitempty"`
	DownHosts []string `json:"-"` // names of the hosts whose absence alone accounts for the finding

	Warning HostWarning `json:"-"` // that the finding was made from, if any

	Task string   `json:"Task,omitempty"` // ID of the task behind a service's problem
	Log  []string `json:"Log,omitempty"`  // that task's last output

	// Unexplained is set on a symptom whose cause doctor has not found.
	Unexplained bool `json:"Unexplained,omitempty"`

	On     string `json:"On,omitempty"`     // the host to run Cure on; empty for any
	Undo   string `json:"Undo,omitempty"`   // the command that reverts Cure
	Advice string `json:"Advice,omitempty"` // what to do if no command helps
}

// SeenFrom returns the finding as it is printed: its commands name their host with --node, and On is only set if Cure cannot do
// that. The commands for the host local, which may be empty, stay as they are.
func (f Finding) SeenFrom(local string) Finding {
	host := f.On
	if host == "" && len(f.Hosts) == 1 {
		host = f.Hosts[0]
	}
	if host == local {
		return f
	}

	f.Cause = advice.OnHost(host, f.Cause)
	f.Advice = advice.OnHost(host, f.Advice)
	if cure := advice.OnHost(host, f.Cure); advice.IsPortable(cure) {
		f.Cure = cure
		f.On = ""
	}
	return f
}

// Key identifies the finding, as in "host-down/h3".
func (f Finding) Key() string { return f.Code + "/" + f.Subject }

// IsProblem reports whether the finding is more than a note.
func (f Finding) IsProblem() bool { return f.Severity != SeverityNote }

// CureSeeStatus is the Cure of a finding about which the status's text says more.
const CureSeeStatus = "minictl cluster status"

// HostWarning is a warning in a host's info that stands for a problem.
type HostWarning struct {
	Text string `json:"text"`
	// Cure is the command that Text recommends, if doctor's probes may find the same fault.
	Cure string `json:"cure,omitempty"`
}

// HostWarningsOf returns the warnings of faults that the probes do not find.
func HostWarningsOf(texts []string) (warnings []HostWarning) {
	for _, text := range texts {
		warnings = append(warnings, HostWarning{Text: text})
	}
	return warnings
}

// IsSameFault reports whether a finding is about the warning's fault, because one command ends both.
func (w HostWarning) IsSameFault(f Finding) bool { return w.Cure != "" && w.Cure == f.Cure }

// DoctorRequest is the body of POST /cluster/doctor. An empty request checks all hosts and the paths between them.
type DoctorRequest struct {
	From string `json:"From,omitempty"` // container or service whose packet to follow; empty: a client of To's published ports
	To   string `json:"To,omitempty"`   // container or service, with or without a port: bbox1:5432; without From, also a route's URL
	Host string `json:"Host,omitempty"` // address of a host outside this cluster

	Encrypt bool `json:"Encrypt,omitempty"` // with Host: check the ports of an encrypted cluster
}

// DoctorReport lists the checks that ran and the problems they found.
type DoctorReport struct {
	At       time.Time    `json:"At"`
	Self     string       `json:"Self"` // name of the host that was asked
	Steps    []DoctorStep `json:"Steps"`
	Findings []Finding    `json:"Findings"` // worst first; each is self-contained
}

// DoctorStep is the outcome of one check.
type DoctorStep struct {
	What   string `json:"What"`   // such as "host1 - host2"
	Result string `json:"Result"` // ok, failed, or skipped because of an earlier failure
	Detail string `json:"Detail,omitempty"`
}

// The results of a DoctorStep.
const (
	StepOK      = "ok"
	StepFailed  = "failed"
	StepSkipped = "skipped"
)

// String returns the cause and the remedy.
func (f Finding) String() string {
	switch {
	case f.Cure != "" && f.On != "":
		return fmt.Sprintf("%s Type on %s: %s", f.Cause, f.On, f.Cure)
	case f.Cure != "":
		return fmt.Sprintf("%s Type: %s", f.Cause, f.Cure)
	}
	return strings.TrimSpace(f.Cause + " " + f.Advice)
}

// StepTrial is the What of the DoctorStep that starts a container on each host.
const StepTrial = "containers"

// IsSingleHost reports whether a report has no checks between hosts.
func (r DoctorReport) IsSingleHost() bool {
	return !slices.ContainsFunc(r.Steps, func(s DoctorStep) bool { return s.What != StepTrial })
}
