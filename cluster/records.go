package cluster

import (
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/cluster/feature/endpointsync"
)

// Record is one endpoint on a global network.
type Record = records.Record

// Service is an endpoint's role in a service.
type Service = records.Service

// Port is a port published on all hosts, with the number of containers that serve it on one host.
type Port = records.Port

// Owned is a record with its owner and tunnel endpoint.
type Owned = endpointsync.Owned
