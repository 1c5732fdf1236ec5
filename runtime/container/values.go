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

// validateValues rejects invalid values that would otherwise fail only when the container starts or stops.
func validateValues(c *container.Config, h *container.HostConfig) error {
	if c.StopSignal != "" {
		if _, err := ParseSignal(c.StopSignal); err != nil {
			return err
		}
	}
	if !h.UTSMode.Valid() {
		return invalidf("invalid UTS mode: %s", h.UTSMode)
	}

	for target := range h.Tmpfs {
		if !path.IsAbs(target) {
			return invalidf("invalid mount path: '%s' mount path must be absolute", target)
		}
	}

	if _, ok := h.Annotations[""]; ok {
		return invalidf("invalid Annotations: the empty string is not permitted as an annotation key")
	}

	for _, entry := range h.ExtraHosts {
		if err := validateExtraHost(entry); err != nil {
			return err
		}
	}
	return nil
}

// ParseSignal parses a signal's name or number, and checks its range.
func ParseSignal(text string) (syscall.Signal, error) {
	s, err := signal.ParseSignal(text)
	if err != nil {
		return 0, invalidf("%v", err)
	}
	if s < 1 || s > lastSignal {
		return 0, invalidf("invalid signal: %s", text)
	}
	return s, nil
}

// lastSignal is the kernel's SIGRTMAX.
const lastSignal = 64

// validateExtraHost checks name:address. The address may be in brackets.
func validateExtraHost(entry string) error {
	name, addr, ok := strings.Cut(entry, ":")
	if !ok || name == "" || strings.ContainsAny(name, " \t\r\n") {
		return invalidf("bad format for add-host: %q", entry)
	}
	if addr == hostGateway {
		return nil
	}
	if inner, ok := strings.CutPrefix(addr, "["); ok && strings.HasSuffix(inner, "]") {
		addr = strings.TrimSuffix(inner, "]")
	}
	if _, err := netip.ParseAddr(addr); err != nil {
		return invalidf("invalid IP address in add-host: %q", addr)
	}
	return nil
}
