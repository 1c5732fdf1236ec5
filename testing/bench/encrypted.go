package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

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
	self, err := os.Executable()
	if err != nil {
		return err
	}

	l := lab.New(b)
	defer l.Close()

	hosts := []*lab.Host{l.Host("host1"), l.Host("host2")}
	ours, err := b.encryptedOverlay(self, hosts)
	if err != nil {
		return err
	}

	addrs := []string{"10.98.0.1", "10.98.0.2"}
	bare, inKernel, err := b.handMadeWireGuard(self, hosts, addrs)
	if err != nil {
		return fmt.Errorf("hand-made WireGuard: %w", err)
	}

	hand, err := b.handMade(self, hosts, addrs, "1370")
	if err != nil {
		return fmt.Errorf("hand-made VXLAN: %w", err)
	}
	hand.what += " over " + bare.what

	baseline, ratio := bare, ratioWireGuardGo
	if inKernel {
		baseline, ratio = hand, ratioKernelWireGuard
	}

	paths := []*path{bare, hand, ours}
	kinds := slices.DeleteFunc(metrics(), func(m metric) bool { return !slices.Contains([]string{"tcp1", "tcp4", "rr"}, m.kind) })
	if err := takeTurns(paths, kinds); err != nil {
		return err
	}

	for _, m := range kinds {
		for _, p := range paths {
			f := p.figure(m.kind, m.what, m.format)
			if f.more = m.more; m.handMade && p == ours {
				f.what, f.peer, f.ratio = f.what+" (beside it: "+baseline.what+")", baseline.values[m.kind], ratio
			}
			b.table.add(f)
		}
	}
	return nil
}

// encryptedOverlay makes an encrypted cluster of two hosts, with a container on each.
func (b *bench) encryptedOverlay(self string, hosts []*lab.Host) (*path, error) {
	image, err := filepath.Abs("bin/images/busybox.tar")
	if err != nil {
		return nil, err
	}

	engines, err := startCluster(hosts...)
	if err != nil {
		return nil, err
	}
	hosts[0].MustMinictl("cluster", "update", "--encrypt")
	hosts[0].MustMinictl("network", "create", "-d", "overlay", overlay)

	for i, name := range []string{"net-from", "net-far"} {
		hosts[i].MustMinictl("load", "-q", "-i", image)
		if err := serveProbe(engines[i].client, self, name, overlay); err != nil {
			return nil, err
		}
	}

	far := hosts[1].MustMinictl("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", "net-far")
	p := &path{what: "encrypted overlay", target: strings.TrimSpace(far), client: engines[0].inside("net-from")}
	return p, b.awaitProbe(p.client, p.target)
}

// handMadeWireGuard connects two hosts by a tunnel, in which they have the given addresses.
func (b *bench) handMadeWireGuard(self string, hosts []*lab.Host, addrs []string) (p *path, inKernel bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()

	for i, h := range hosts {
		_, _, code := h.Run(ctx, "ip", "link", "add", probe.WireGuardLink, "type", "wireguard")
		inKernel = code == 0
		h.Start(self, "probe", "wireguard", []string{"first", "second"}[i], hosts[1-i].Addr().String())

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

	hosts[1].Start(self, "probe", "serve")
	p = &path{what: "wireguard-go", target: addrs[1], client: onHost(hosts[0], self)}
	if inKernel {
		p.what = "the kernel's WireGuard"
	}
	return p, inKernel, b.awaitProbe(p.client, p.target)
}
