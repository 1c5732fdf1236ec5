package bake

import (
	"context"
	"fmt"
)

// WireGuard builds wireguard:latest, with wg-quick and iptables. wg-quick uses wireguard-go if the kernel has no WireGuard.
func WireGuard(ctx context.Context, base Image) (Image, error) {
	packages, err := wholePackages(ctx, []string{"wireguard-tools", "wireguard-go", "iptables", "iproute2", "bash"})
	if err != nil {
		return Image{}, fmt.Errorf("bake wireguard: %w", err)
	}

	// The packages' installation scripts would make these names.
	names, err := Layer([]File{
		{Path: "usr/local/", Mode: 0o755},
		{Path: "usr/local/bin/", Mode: 0o755},
		{Path: "usr/local/bin/iptables", Mode: 0o755, Body: []byte("#!/bin/sh\nexec iptables-nft \"$@\"\n")},
	})

	img := server(base, "wireguard", packages)
	img.Layers = append(img.Layers, names)
	img.Config.Cmd = []string{"sh", "-c", "wg-quick up wg0 && exec sleep inf"}
	return img, err
}

// Dnsmasq builds dnsmasq:latest, without a configuration.
func Dnsmasq(ctx context.Context, base Image) (Image, error) {
	layer, err := fromDebian(ctx, "dnsmasq-base", []string{"usr/sbin/dnsmasq"})
	if err != nil {
		return Image{}, fmt.Errorf("bake dnsmasq: %w", err)
	}

	img := server(base, "dnsmasq", layer)
	img.Config.Cmd = []string{"dnsmasq", "--no-daemon"}
	return img, nil
}
