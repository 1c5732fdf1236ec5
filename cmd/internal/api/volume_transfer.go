package api

import (
	"context"
	"io"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/apierror"
)

// VolumeMovedTo is the key in a volume's Status that names the host to which it has moved.
const VolumeMovedTo = "MovedTo"

// VolumeMoveRequest is the body of POST /volumes/move.
type VolumeMoveRequest struct {
	Volumes []string
	To      string
	From    string `json:",omitempty"` // needed only if several hosts qualify
}

// BoundVolumes are volumes that keep replicas on a host, and can only move together.
type BoundVolumes struct {
	Host     string
	Volumes  []string
	Replicas []string
	Targets  []string // hosts that could take them
}

// TransferBackend takes volumes' contents off a host, and brings them there. Docker has no such routes.
type TransferBackend interface {
	VolumeExport(ctx context.Context, name string, w io.Writer) error
	VolumeImport(ctx context.Context, name string, archive io.Reader) error
	VolumeMove(ctx context.Context, req VolumeMoveRequest, p Progress) error
	NodeVolumes(ctx context.Context, node string) ([]BoundVolumes, error)
}

func (s *server) volumeExport(w http.ResponseWriter, c *call) error {
	w.Header().Set("Content-Type", "application/x-tar")
	return s.Transfer.VolumeExport(c.Context(), c.name, w)
}

func (s *server) volumeImport(w http.ResponseWriter, c *call) error {
	if err := s.Transfer.VolumeImport(c.Context(), c.name, c.Body); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// volumeMove streams its progress as a pull does.
func (s *server) volumeMove(w http.ResponseWriter, c *call) error {
	var req VolumeMoveRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	p := newProgress(w, s.message)
	return p.finish(s.Transfer.VolumeMove(c.Context(), req, p))
}

func (s *server) nodeVolumes(w http.ResponseWriter, c *call) error {
	if s.Witness != nil {
		return apierror.Unsupported("%s", s.Witness())
	}

	groups, err := s.Transfer.NodeVolumes(c.Context(), c.name)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, orEmpty(groups))
}
