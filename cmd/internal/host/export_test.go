package host

import "github.com/minictl/minictl/cmd/internal/host/network/leases"

func (h *Host) LeaseHost() leases.Host { return leaseHost{h} }
