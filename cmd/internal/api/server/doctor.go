package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
)

// DoctorBackend diagnoses connectivity between hosts and containers.
type DoctorBackend interface {
	// Examine runs the checks now.
	Examine(ctx context.Context, req api.DoctorRequest) (api.DoctorReport, error)
	// Findings returns the unresolved problems that the hosts' background checks have found.
	Findings(ctx context.Context) []api.Finding
}

// warnings appends findings to have, for docker clients, which show only warnings. It skips duplicates.
func warnings(have []string, findings []api.Finding) []string {
	for _, f := range findings {
		said := func(w string) bool { return f.Cure != "" && strings.Contains(w, f.Cure) }
		if f.Severity != api.SeverityNote && !slices.ContainsFunc(have, said) {
			have = append(have, "WARNING: "+f.String())
		}
	}
	return have
}

var errNoDoctor = fmt.Errorf("this host does not look after the others: %w", errdefs.ErrNotImplemented)

// clusterDoctor runs the checks. It is a POST because it sends probe packets.
func (s *server) clusterDoctor(w http.ResponseWriter, c *call) error {
	if s.Doctor == nil {
		return errNoDoctor
	}
	var req api.DoctorRequest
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
