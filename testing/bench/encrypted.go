package main

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/testing/bench/probe"
	"github.com/minictl/minictl/testing/lab"
)

// Targets for an encrypted overlay's TCP.
const (
	ratioKernelWireGuard = 0.9 // of a hand-made VXLAN over the kernel's WireGuard
	ratioWireGuardGo     = 0.5 // of wireguard-go without VXLAN
)

// encrypted compares an encrypted overlay with WireGuard that is set up by hand on the same hosts, bare and with VXLAN inside.
// All three use the kernel's WireGuard if it has one, and wireguard-go otherwise.
func (b *bench) encrypted() error {
	e, err := b.twoHosts("crypt", func(hosts ...*lab.Host) ([]*engine, error) {
		both, err := startCluster(hosts...)
		if err == nil {
			_, err = both[0].run("cluster", "update", "--encrypt")
		}
		return both, err
	})
	if err != nil {
		return err
	}

	hosts := []*lab.Host{e.host, e.second.host}
	defer func() {
		b.afterPart = append(b.afterPart, func() error { hosts[0].Halt(); hosts[1].Halt(); return nil })
	}()

	ours, err := b.betweenContainers(e, e.second, overlay)
	if err != nil {
		return err
	}

	addrs := []string{"10.98.0.1", "10.98.0.2"}
	bare, inKernel, err := b.handMadeWireGuard(hosts, addrs)
	if err != nil {
		return fmt.Errorf("hand-made WireGuard: %w", err)
	}

	hand, err := b.handMade("a hand-made VXLAN over "+bare.what, hosts, addrs, "1370")
	if err != nil {
		return err
	}

	if inKernel {
		hand.targets = map[string]float64{"tcp1": ratioKernelWireGuard, "tcp4": ratioKernelWireGuard}
	} else {
		bare.targets = map[string]float64{"tcp1": ratioWireGuardGo, "tcp4": ratioWireGuardGo}
	}
	return b.compare("encrypted overlay", []string{"tcp1", "tcp4", "rr"}, ours, hand, bare)
}

// handMadeWireGuard connects two hosts by a tunnel, in which they have the given addresses.
func (b *bench) handMadeWireGuard(hosts []*lab.Host, addrs []string) (p *path, inKernel bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()

	for i, h := range hosts {
		_, _, code := h.Run(ctx, "ip", "link", "add", probe.WireGuardLink, "type", "wireguard")
		inKernel = code == 0
		h.Start(b.self, "probe", "wireguard", []string{"first", "second"}[i], hosts[1-i].Addr().String())

		if err := await(ctx, func() error {
			if _, text, code := h.Run(ctx, "ip", "address", "add", addrs[i]+"/24", "dev", probe.WireGuardLink); code != 0 {
				return fmt.Errorf("exit %d: %s", code, text)
			}
			return nil
		}); err != nil {
			return nil, false, err
		}
		h.MustRun("ip", "link", "set", probe.WireGuardLink, "up")
	}

	what := "wireguard-go"
	if inKernel {
		what = "the kernel's WireGuard"
	}
	p, err = b.betweenHosts(what, hosts[0], hosts[1], addrs[1])
	return p, inKernel, err
}
