package migrate

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/hostfirewall"
	"github.com/minictl/minictl/netdriver/firewall"
)

// findClosingPorts changes nothing. Up to 0.4.0, published ports bypassed the host's rules for incoming traffic, and it reports those
// that these rules will close.
func findClosingPorts(ctx context.Context, h Host) error {
	if h.ClosingPorts == nil {
		return nil
	}
	ofContainers, err := containerPorts(h.State)
	if err != nil {
		return err
	}
	ofServices, err := servicePorts()
	if err != nil {
		return fmt.Errorf("read the services' ports from the table inet minictl: %w", err)
	}

	var ports []api.HostPort
	for _, p := range slices.Concat(ofContainers, ofServices) {
		publisher := cmp.Or(p.owner, "a service")
		for number := int(p.first); number <= int(p.last) && !p.isProxied; number++ {
			if !slices.Contains(h.Config.Networks.OpenPorts, firewall.HostPort{Proto: p.protocol, Number: uint16(number)}) {
				ports = append(ports, api.HostPort{Publisher: publisher, Protocol: p.protocol, Address: p.address, Number: uint16(number)})
			}
		}
	}

	rules := firewall.New(slog.New(slog.DiscardHandler)) // it only reads
	defer rules.Close()
	closing, err := hostfirewall.Checker{Firewall: rules, Obeyed: h.Config.Networks.PortsObeyFirewall}.WouldClose(ctx, ports)
	h.ClosingPorts(closing)
	return err
}
