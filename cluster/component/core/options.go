package core

import (
	"context"
	"net/netip"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

// The default ports.
const (
	ControlPort  = 7946 // calls, raft and gossip between members (TCP and UDP)
	DataPathPort = 4789 // containers' traffic: VXLAN (UDP, RFC 7348)
)

// InitOptions hold the addresses with which a host creates, joins or restores a cluster.
type InitOptions struct {
	Advertise    netip.AddrPort // where the other members reach this host; port 0 means ControlPort
	DataPath     netip.Addr     // where they send containers' traffic; default: the address of Advertise
	DataPathPort uint16         // default: the constant DataPathPort
	MTU          int            // of the data path

	// Encrypt is the operator's choice for containers' traffic, in a cluster that is created or restored. False allows plain text on
	// public addresses.
	Encrypt *bool

	// Bind and DataPathBind are the local addresses to listen on, if they differ from the advertised ones, as behind NAT.
	Bind         netip.AddrPort
	DataPathBind netip.Addr
	// DialOut means that other members cannot connect to this host, so it opens all connections itself.
	DialOut bool

	// Prepare, if set, is called by Init once the addresses are in effect. If it fails, Init is undone and the store is kept.
	Prepare func(context.Context) error
}

// ApplyTo returns a copy of the node record with these addresses, and with the current time as its time of joining.
func (o InitOptions) ApplyTo(record node.Node) node.Node {
	if o.Advertise.Port() == 0 {
		o.Advertise = netip.AddrPortFrom(o.Advertise.Addr(), ControlPort)
	}
	if !o.DataPath.IsValid() {
		o.DataPath = o.Advertise.Addr()
		o.DataPathBind = o.Bind.Addr()
	}
	if o.DataPathPort == 0 {
		o.DataPathPort = DataPathPort
	}

	record.Addr = o.Advertise
	record.Bind = o.Bind
	record.DataPath = o.DataPath
	record.DataPathBind = o.DataPathBind
	record.DataPathPort = o.DataPathPort
	record.MTU = o.MTU
	record.DialOut = o.DialOut
	record.Joined = time.Now().UTC().Truncate(time.Second)
	return record
}
