package visitor

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/minictl/minictl/testing/lab"
)

// status is the response of /cluster/status.
type status struct {
	Self     string
	Nodes    []struct{ ID, NodeRole string }
	Findings []struct{ Severity, Cause string }
}

func askStatus(ctx context.Context, h *lab.Host) (s status, err error) {
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://minictl/cluster/status", nil)
	if err != nil {
		return s, err
	}
	req.Close = true

	resp, err := h.HTTP().Do(req)
	if err != nil {
		return s, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return s, errors.New(resp.Status)
	}
	err = json.NewDecoder(resp.Body).Decode(&s)
	return s, err
}

// isWorker reports whether the status is a worker's, which says nothing about services.
func (s status) isWorker() bool {
	for _, n := range s.Nodes {
		if n.ID == s.Self {
			return n.NodeRole == "worker"
		}
	}
	return false
}

func (s status) problems() (causes []string) {
	for _, f := range s.Findings {
		if f.Severity != "note" {
			causes = append(causes, f.Cause)
		}
	}
	return causes
}
