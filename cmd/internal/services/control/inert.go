package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// inert warns of the parts of a spec that are stored and do not do what they say. Swarm accepts them too.
func (w warner) inert(ctx context.Context, s *swarm.ServiceSpec) []string {
	n, t := notes{service: s.Name}, &s.TaskTemplate
	n.add(t.PluginSpec != nil, "PluginSpec is ignored: tasks are containers")
	n.add(t.NetworkAttachmentSpec != nil, "NetworkAttachmentSpec is ignored: tasks are containers")
	n.add(isJob(s) && s.RollbackConfig != nil, "RollbackConfig is ignored: a job is not rolled back")
	if s.EndpointSpec != nil && len(s.EndpointSpec.Ports) > 0 {
		why := closesPorts(ctx, w.records.cluster, t.Networks)
		n.add(why != "", "its published ports stay closed, because %s", why)
	}

	for _, on := range t.Networks {
		n.add(on.Target == network.NetworkHost && len(on.Aliases)+len(on.DriverOpts) > 0,
			"aliases and driver options are ignored on the host's network")
	}
	if r := t.Resources; r != nil && r.Reservations != nil {
		n.add(len(r.Reservations.GenericResources) > 0, "no host offers a --generic-resource, so no replica will start: leave it out")
	}

	n.job(s)
	n.container(t.ContainerSpec)
	n.privileges(t.ContainerSpec.Privileges)
	n.placement(t.Placement)
	return n.all
}

// closesPorts says why no published port leads to a replica on these networks, or returns "". Its default route must lead
// through its host.
func closesPorts(ctx context.Context, cluster Cluster, on []swarm.NetworkAttachmentConfig) string {
	outside := map[string]bool{} // the drivers of the networks that are not internal
	err := cluster.ServiceNetworks(ctx, func(all []object.Network) error {
		for _, a := range on {
			if n, err := pickNetwork(all, a.Target); err != nil || !n.Spec.Internal {
				outside[n.DriverState.Name] = true
			}
		}
		return nil
	})

	switch {
	case err != nil || len(on) == 0 || outside["bridge"]:
	case len(outside) == 0:
		return "all its networks are internal: add a network that is not"
	case outside["macvlan"] || outside["ipvlan"]:
		return "its replies would leave through a macvlan or ipvlan network: connect to the replicas' addresses there"
	}
	return ""
}

// notes collects the warnings about one service.
type notes struct {
	service string
	all     []string
}

func (n *notes) add(applies bool, format string, args ...any) {
	if applies {
		n.all = append(n.all, "service "+n.service+": "+fmt.Sprintf(format, args...))
	}
}

func (n *notes) container(c *swarm.ContainerSpec) {
	for _, line := range c.Hosts {
		n.add(len(strings.Fields(line)) < 2, "the Hosts entry %q is ignored: write ADDRESS NAME", line)
	}
	for _, m := range c.Mounts {
		n.add(needsPlugin(m), "no host has the volume-driver of %s, so no replica will start: use the local driver, which also mounts NFS",
			m.Target)
	}
	for _, r := range c.Configs {
		n.add(r.Runtime != nil, "config %s is not mounted: a Runtime target is for Windows", r.ConfigName)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Sysctls)) {
		n.add(!namespaced(name), "a container cannot set the sysctl %s, so no replica will start: set it on the hosts instead", name)
	}
}

// namespaced reports whether a container can have its own value of a sysctl.
func namespaced(sysctl string) bool {
	sysctl = strings.ReplaceAll(sysctl, "/", ".")
	prefixes := []string{"net.", "fs.mqueue.", "kernel.msg", "kernel.sem", "kernel.shm", "kernel.domainname"}
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(sysctl, p) })
}

func needsPlugin(m mount.Mount) bool {
	o := m.VolumeOptions
	return o != nil && o.DriverConfig != nil && o.DriverConfig.Name != "" && o.DriverConfig.Name != "local"
}

func (n *notes) privileges(p *swarm.Privileges) {
	if p == nil {
		return
	}
	n.add(p.CredentialSpec != nil && *p.CredentialSpec != swarm.CredentialSpec{}, "--credential-spec is ignored: it is for Windows")

	if s := p.Seccomp; s != nil && s.Mode != swarm.SeccompModeCustom {
		n.add(len(s.Profile) > 0, "Seccomp.Profile is ignored unless Seccomp.Mode is custom")
		n.add(s.Mode != "" && s.Mode != swarm.SeccompModeDefault && s.Mode != swarm.SeccompModeUnconfined,
			"Seccomp.Mode %q is ignored: choose default, unconfined or custom", s.Mode)
	}
	if a := p.AppArmor; a != nil {
		n.add(a.Mode != "" && a.Mode != swarm.AppArmorModeDefault && a.Mode != swarm.AppArmorModeDisabled,
			"AppArmor.Mode %q is ignored: choose default or disabled", a.Mode)
	}
}

func (n *notes) placement(p *swarm.Placement) {
	if p == nil {
		return
	}

	for _, pref := range p.Preferences {
		if s := pref.Spread; s != nil {
			over := strings.ToLower(s.SpreadDescriptor)
			n.add(!strings.HasPrefix(over, "node.labels.") && !strings.HasPrefix(over, "engine.labels."),
				"--placement-pref spread=%s is ignored: spread over node.labels.NAME or engine.labels.NAME", s.SpreadDescriptor)
		}
	}
}
