package daemon

import (
	"net"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
	"github.com/minictl/minictl/cmd/internal/edge/records"
	"github.com/minictl/minictl/cmd/internal/host/network/advertise"
)

// dnsRecords returns the API's back end for the DNS records that follow the hosts.
func (d *daemon) dnsRecords() *records.Backend {
	cl := d.cluster
	return &records.Backend{
		Store:    cl.LocalStore.Store(),
		Secrets:  cl.Secrets,
		Quorum:   viewOf(d.host),
		Peers:    cl.Peers,
		FindZone: new(dnsprovider.Client).FindZone,
		Members:  cl.View.Members,
		Member:   d.host.Members.Member,
	}
}

// dnsRecordKeeper returns the leader's part.
func (d *daemon) dnsRecordKeeper() *records.Keeper {
	cl := d.cluster
	return &records.Keeper{
		Log:      d.log.With("component", "dns-records"),
		Store:    cl.LocalStore.Store(),
		Secrets:  cl.Secrets,
		Peers:    cl.Peers,
		Members:  cl.View.Members,
		Provider: new(dnsprovider.Client),
	}
}

func (d *daemon) dnsRecordHandlers() rpc.Handlers {
	responder := records.Responder{
		Proxy:        d.edge.State,
		BlockedPorts: d.blockedWebPorts,
		Outbound:     advertise.Outbound,
		Dial:         new(net.Dialer).DialContext,
	}
	return append(responder.Handlers(), records.WithdrawHandler(d.dnsRecords))
}
