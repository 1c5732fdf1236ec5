package host

import (
	"context"
	"errors"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/lastresort"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

// admittedRecords are the members' records as this host believes them.
type admittedRecords struct {
	rawRecords
	host *Host
}

// rawRecords gives the embedded field another name than the method.
type rawRecords = Records

// Records implements Records.
func (r admittedRecords) Records(network string) []cluster.Owned {
	records := r.host.Admission.Records(network)
	r.host.Leases.Arbitrate(network, records)
	return lastresort.Trim(records, r.servedHere)
}

func (r admittedRecords) servedHere() (services []*state.Service) {
	for _, c := range r.host.Containers.All() {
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

// servicesChanged is called when the directory has changed on some networks.
func (h *Host) servicesChanged(ctx context.Context, networks []string) error {
	h.Names.RecordsChanged(networks)
	h.Departures.Changed(networks)
	return h.Backends.UpdateNetworks(ctx, networks)
}
