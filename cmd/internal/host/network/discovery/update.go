package discovery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
)

// Update adapts a running container's files and resolver to a change of its endpoints. u reverts it.
// A resolver that is no longer needed is left running, because stopping it could not be reverted.
func (nm *Names) Update(ctx context.Context, c *inventory.Container, before, after []state.Endpoint, u *undo.Steps) error {
	spec := c.Spec()
	if err := nm.updateHosts(&spec, before, after, u); err != nil {
		return err
	}

	old, err := nm.rewriteResolv(&spec, after)
	if old != nil {
		u.Add(func(context.Context) { _ = writeResolv(nm.cfg.Containers.Dir(c.ID), old) })
	}
	if err != nil || !nm.NeedsResolver(&spec, after) || nm.cfg.Resolver.Serves(c.ID) {
		return err
	}

	if err := nm.startResolver(ctx, c); err != nil {
		return err
	}
	u.Add(func(context.Context) { nm.Stop(c) })
	return nil
}

// updateHosts edits /etc/hosts instead of writing it anew, so that the user's own lines stay.
func (nm *Names) updateHosts(spec *container.Spec, before, after []state.Endpoint, u *undo.Steps) error {
	drop, add, err := nm.hostsChanges(spec, before, after)
	if err != nil {
		return err
	}

	path := filepath.Join(nm.cfg.Containers.Dir(spec.ID), "hosts")
	old, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read container's hosts: %w", err)
	}

	u.Add(func(context.Context) { _ = writeFile(path, old) })
	if err := writeFile(path, editLines(old, drop, add)); err != nil {
		return fmt.Errorf("write container's hosts: %w", err)
	}
	return nil
}

// hostsChanges returns the lines of /etc/hosts to remove and to add when the endpoints change.
func (nm *Names) hostsChanges(spec *container.Spec, before, after []state.Endpoint) (drop map[string]bool, add []string, err error) {
	was, err := nm.hostGateways(before)
	if err != nil {
		return nil, nil, err
	}
	now, err := nm.hostGateways(after)
	if err != nil {
		return nil, nil, err
	}

	drop = map[string]bool{}
	for _, h := range spec.HostConfig.ExtraHosts {
		name, ip, _ := strings.Cut(h, ":")
		if ip != hostGatewayName || slices.Equal(was, now) {
			continue
		}
		for _, gateway := range was {
			drop[extraHost(gateway, name)] = true
		}
		for _, gateway := range now {
			add = append(add, extraHost(gateway, name))
		}
	}

	for _, ep := range state.Without(before, after) {
		for line := range strings.Lines(hostsLines(spec, ep)) {
			drop[line] = true
		}
	}
	for _, ep := range state.Without(after, before) {
		add = append(add, hostsLines(spec, ep))
	}
	return drop, add, nil
}
