package host

import (
	"context"
	"errors"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/admission"
)

// admittedRecords are the members' records as this host believes them.
type admittedRecords struct {
	rawRecords
	vet *admission.Validator
}

// rawRecords gives the embedded field another name than the method.
type rawRecords = Records

// Records implements Records.
func (r admittedRecords) Records(network string) []cluster.Owned { return r.vet.Records(network) }

// RecordsChanged is called when other hosts' records on some networks have changed. from is the member that waits until they are
// in effect, if any.
func (h *Host) RecordsChanged(ctx context.Context, from cluster.NodeID, networks []string) error {
	h.Admission.Await(ctx, from, networks)
	return errors.Join(h.Admission.Block(ctx), h.DataPath.RecordsChanged(ctx, networks))
}
