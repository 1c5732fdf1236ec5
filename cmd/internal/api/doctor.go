package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
)

// DoctorBackend diagnoses connectivity between hosts and containers.
type DoctorBackend interface {
	// Examine runs the checks now.
	Examine(ctx context.Context, req DoctorRequest) (DoctorReport, error)
	// Findings returns the unresolved problems that the hosts' background checks have found.
	Findings(ctx context.Context) []Finding
}

// DoctorRequest is the body of POST /cluster/doctor. An empty request checks all hosts and the paths between them.
type DoctorRequest struct {
	From string `json:"From,omitempty"` // container whose packet to follow
	To   string `json:"To,omitempty"`   // container, or container and port: bbox1:5432
	Host string `json:"Host,omitempty"` // address of a host outside this cluster
}

// DoctorReport lists the checks that ran and the problems they found.
type DoctorReport struct {
	At       time.Time    `json:"At"`
	Self     string       `json:"Self"` // name of the host that was asked
	Steps    []DoctorStep `json:"Steps"`
	Findings []Finding    `json:"Findings"` // worst first; each is self-contained
}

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

// warnings appends findings to have, for docker clients, which show only warnings. It skips duplicates.
func warnings(have []string, findings []Finding) []string {
	for _, f := range findings {
		said := func(w string) bool { return f.Cure != "" && strings.Contains(w, f.Cure) }
		if f.Severity != SeverityNote && !slices.ContainsFunc(have, said) {
			have = append(have, "WARNING: "+f.String())
		}
	}
	return have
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

var errNoDoctor = fmt.Errorf("this host does not look after the others: %w", errdefs.ErrNotImplemented)

// clusterDoctor runs the checks. It is a POST because it sends probe packets.
func (s *server) clusterDoctor(w http.ResponseWriter, c *call) error {
	if s.Doctor == nil {
		return errNoDoctor
	}
	var req DoctorRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	report, err := s.Doctor.Examine(c.Context(), req)
	if err != nil {
		return err
	}
	report.Steps, report.Findings = orEmpty(report.Steps), orEmpty(report.Findings)
	return writeJSON(w, http.StatusOK, report)
}

// clusterFindings returns known problems without running any check.
func (s *server) clusterFindings(w http.ResponseWriter, c *call) error {
	if s.Doctor == nil {
		return errNoDoctor
	}
	return writeJSON(w, http.StatusOK, orEmpty(s.Doctor.Findings(c.Context())))
}
