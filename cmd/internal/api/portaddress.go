package api

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/moby/moby/api/types/swarm"
)

// PortWildcards says which of the addresses 0.0.0.0 and :: the user has written before a service's port. The port is open only in
// those IP families. The zero value is a port without an address, which is open in both.
//
// Swarm's PortConfig has no address, so they end its Name, as in "web@0.0.0.0" or "@0.0.0.0,::". There they stay with the port when a
// client that knows only Swarm's fields updates the service, and go when it removes the port. A port on any other address is one of
// RunOptions' PortBindings.
type PortWildcards struct{ IPv4, IPv6 bool }

// WildcardOf returns the PortWildcards of one address. They are zero unless it is 0.0.0.0 or ::.
func WildcardOf(address netip.Addr) PortWildcards {
	address = address.Unmap()
	return PortWildcards{IPv4: address == netip.IPv4Unspecified(), IPv6: address == netip.IPv6Unspecified()}
}

// IsZero reports whether the port has no address.
func (w PortWildcards) IsZero() bool { return w == PortWildcards{} }

// OpensIPv4 reports whether the port answers over IPv4.
func (w PortWildcards) OpensIPv4() bool { return w.IPv4 || !w.IPv6 }

// OpensIPv6 reports whether the port answers over IPv6.
func (w PortWildcards) OpensIPv6() bool { return w.IPv6 || !w.IPv4 }

// Merge returns the addresses of a port that is published twice, with w and with other. No address covers both families.
func (w PortWildcards) Merge(other PortWildcards) PortWildcards {
	if w.IsZero() || other.IsZero() {
		return PortWildcards{}
	}
	return PortWildcards{IPv4: w.IPv4 || other.IPv4, IPv6: w.IPv6 || other.IPv6}
}

// HostIPs returns the addresses of a container's bindings for such a port. As there, an invalid one stands for no address.
func (w PortWildcards) HostIPs() (addresses []netip.Addr) {
	if w.IPv4 {
		addresses = append(addresses, netip.IPv4Unspecified())
	}
	if w.IPv6 {
		addresses = append(addresses, netip.IPv6Unspecified())
	}
	if w.IsZero() {
		addresses = append(addresses, netip.Addr{})
	}
	return addresses
}

// ServicePort is a service's port whose addresses have been taken out of its Name.
type ServicePort struct {
	swarm.PortConfig
	Wildcards PortWildcards `json:",omitzero"`
}

// ServicePortOf reads a port from its form in Docker's API.
func ServicePortOf(config swarm.PortConfig) ServicePort {
	port := ServicePort{PortConfig: config}
	port.Name, port.Wildcards, _ = parsePortName(config.Name) // the daemon has refused any other address
	return port
}

// APIForm undoes ServicePortOf.
func (p ServicePort) APIForm() swarm.PortConfig { return WithPortWildcards(p.PortConfig, p.Wildcards) }

// PortWildcardsOf returns the addresses of a port in Docker's form.
func PortWildcardsOf(port swarm.PortConfig) PortWildcards { return ServicePortOf(port).Wildcards }

// WithPortWildcards returns the port with these addresses in the place of its own.
func WithPortWildcards(port swarm.PortConfig, w PortWildcards) swarm.PortConfig {
	port.Name, _, _ = parsePortName(port.Name)
	if w.IsZero() {
		return port
	}

	var addresses []string
	for _, address := range w.HostIPs() {
		addresses = append(addresses, address.String())
	}
	port.Name += "@" + strings.Join(addresses, ",")
	return port
}

// CheckPortWildcards refuses a port whose name ends in an address that a service's port cannot have.
func CheckPortWildcards(port swarm.PortConfig) error {
	_, _, err := parsePortName(port.Name)
	return err
}

// parsePortName splits a port's Name. One that does not end in addresses is all name.
func parsePortName(text string) (name string, w PortWildcards, err error) {
	at := strings.LastIndexByte(text, '@')
	if at < 0 {
		return text, w, nil
	}

	for item := range strings.SplitSeq(text[at+1:], ",") {
		address, parseErr := netip.ParseAddr(strings.Trim(item, "[]"))
		if parseErr != nil {
			return text, PortWildcards{}, err
		}
		one := WildcardOf(address)
		if one.IsZero() {
			err = fmt.Errorf("the port %q can have only the addresses 0.0.0.0 and ::. Put any other into the PortBindings of the label %s",
				text, LabelRunOptions)
		}
		w.IPv4, w.IPv6 = w.IPv4 || one.IPv4, w.IPv6 || one.IPv6
	}
	return text[:at], w, err
}
