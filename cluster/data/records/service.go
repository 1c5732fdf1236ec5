package records

import (
	"net/netip"
	"slices"
)

// Service marks an endpoint as a task that is ready for a service's traffic.
type Service struct {
	ID    string   `json:"id"`
	Names []string `json:"names,omitempty"` // the service's name, then its aliases on this network
	// VIP and VIP6 are the service's virtual addresses. Without them, its names resolve to the endpoints' addresses.
	VIP  netip.Addr `json:"vip,omitzero"`
	VIP6 netip.Addr `json:"vip6,omitzero"`
}

func (s *Service) equal(o *Service) bool {
	if s == nil || o == nil {
		return s == o
	}
	return s.ID == o.ID && slices.Equal(s.Names, o.Names) && s.VIP == o.VIP && s.VIP6 == o.VIP6
}

// valid reports whether s has an ID and each address is in the right family.
func (s *Service) valid() bool {
	return s.ID != "" && (!s.VIP.IsValid() || s.VIP.Is4()) && (!s.VIP6.IsValid() || s.VIP6.Is6() && !s.VIP6.Is4In6())
}
