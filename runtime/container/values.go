package container

import (
	"net/netip"
	"path"
	"strings"
	"syscall"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/sys/signal"
)

// hostGateway stands for the host's own address in --add-host.
const hostGateway = "host-gateway"

// validateValues refuses single values that no container can have; behind this point they would be found only at its start
// or its stop.
func validateValues(c *container.Config, h *container.HostConfig) error {
	if c.StopSignal != "" {
		if _, err := ParseSignal(c.StopSignal); err != nil {
			return err
		}
	}
	if !h.UTSMode.Valid() {
		return refused("invalid UTS mode: %s", h.UTSMode)
	}

	for target := range h.Tmpfs {
		if !path.IsAbs(target) {
			return refused("invalid mount path: '%s' mount path must be absolute", target)
		}
	}

	if _, ok := h.Annotations[""]; ok {
		return refused("invalid Annotations: the empty string is not permitted as an annotation key")
	}

	for _, entry := range h.ExtraHosts {
		if err := validateExtraHost(entry); err != nil {
			return err
		}
	}
	return nil
}

// ParseSignal reads a signal's name or number. A number that no signal has is refused here; the kernel would do it later.
func ParseSignal(text string) (syscall.Signal, error) {
	s, err := signal.ParseSignal(text)
	if err != nil {
		return 0, refused("%v", err)
	}
	if s < 1 || s > lastSignal {
		return 0, refused("invalid signal: %s", text)
	}
	return s, nil
}

// lastSignal is the kernel's SIGRTMAX.
const lastSignal = 64

// validateExtraHost takes name:address; the address may be in brackets.
func validateExtraHost(entry string) error {
	name, addr, ok := strings.Cut(entry, ":")
	if !ok || name == "" || strings.ContainsAny(name, " \t\r\n") {
		return refused("bad format for add-host: %q", entry)
	}
	if addr == hostGateway {
		return nil
	}
	if inner, ok := strings.CutPrefix(addr, "["); ok && strings.HasSuffix(inner, "]") {
		addr = strings.TrimSuffix(inner, "]")
	}
	if _, err := netip.ParseAddr(addr); err != nil {
		return refused("invalid IP address in add-host: %q", addr)
	}
	return nil
}
