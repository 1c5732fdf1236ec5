package host

import (
	"context"
	"errors"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/admission"
	"github.com/minictl/minictl/cmd/internal/host/network/lastresort"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
)

// admittedRecords are the members' records as this host believes them.
type admittedRecords struct {
	rawRecords
	vet        *admission.Validator
	containers *inventory.Inventory
}

// rawRecords gives the embedded field another name than the method.
type rawRecords = Records

// Records implements Records.
func (r admittedRecords) Records(network string) []cluster.Owned {
	return lastresort.Trim(r.vet.Records(network), r.servedHere)
}

func (r admittedRecords) servedHere() (services []*state.Service) {
	for _, c := range r.containers.All() {
		if service := c.Status().Serves; service != nil {
			services = append(services, service)
		}
	}
	return services
}

// RecordsChanged is called when other hosts' records on some networks have changed. from is the member that waits until they are
// in effect, if any.
func (h *Host) RecordsChanged(ctx context.Context, from cluster.NodeID, networks []string) error {
	h.Admission.Await(ctx, from, networks)
	return errors.Join(h.Admission.Block(ctx), h.DataPath.RecordsChanged(ctx, networks))
}
