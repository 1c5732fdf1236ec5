package host

import "github.com/minictl/minictl/cmd/internal/leases"

func (h *Host) LeaseHost() leases.Host { return leaseHost{h} }
