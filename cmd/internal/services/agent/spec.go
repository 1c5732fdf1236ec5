package agent

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// request translates a task into a container create request, as docker's agent does.
func request(t *object.Task) container.CreateRequest {
	spec := t.Spec.ContainerSpec
	return container.CreateRequest{Config: config(t, spec), HostConfig: hostConfig(t, spec), NetworkingConfig: networks(t)}
}

func config(t *object.Task, spec *swarm.ContainerSpec) *container.Config {
	c := &container.Config{
		Hostname: cmp.Or(spec.Hostname, t.Hostname), User: spec.User, Tty: spec.TTY, OpenStdin: spec.OpenStdin, Image: spec.Image,
		WorkingDir: spec.Dir, StopSignal: spec.StopSignal, Healthcheck: healthCheckOf(t), Labels: maps.Clone(spec.Labels),
	}

	// An unset variable in a stack file leaves an empty entry.
	c.Env = slices.DeleteFunc(slices.Clone(spec.Env), func(kv string) bool { return kv == "" })

	if len(spec.Command) > 0 {
		c.Entrypoint = spec.Command
	}
	c.Cmd = spec.Args
	if spec.StopGracePeriod != nil {
		c.StopTimeout = new(int(spec.StopGracePeriod.Round(time.Second).Seconds()))
	}

	if c.Labels == nil {
		c.Labels = map[string]string{}
	}
	maps.Copy(c.Labels, map[string]string{
		object.LabelTask: "", object.LabelTaskID: t.DockerID(), object.LabelTaskName: t.ContainerName(),
		object.LabelNode: t.Node, object.LabelService: t.Service, object.LabelServiceName: t.Name,
	})
	if t.Release != "" {
		c.Labels[object.LabelRelease] = t.Release
	}
	if t.Hostname != "" {
		c.Labels[object.LabelHostname] = t.Hostname
	}
	return c
}

func hostConfig(t *object.Task, spec *swarm.ContainerSpec) *container.HostConfig {
	h := &container.HostConfig{
		GroupAdd: spec.Groups, ReadonlyRootfs: spec.ReadOnly, Isolation: spec.Isolation, Init: spec.Init, Sysctls: spec.Sysctls,
		CapAdd: spec.CapabilityAdd, CapDrop: spec.CapabilityDrop, OomScoreAdj: int(spec.OomScoreAdj), Mounts: slices.Clone(spec.Mounts),
		ExtraHosts: extraHosts(spec.Hosts), SecurityOpt: securityOpts(spec.Privileges), Resources: resources(t.Spec.Resources),
		PortBindings: hostPorts(t.Endpoint.Ports), NetworkMode: networkMode(t),
	}
	h.Ulimits = spec.Ulimits
	if dns := spec.DNSConfig; dns != nil {
		h.DNS, h.DNSSearch, h.DNSOptions = dns.Nameservers, dns.Search, dns.Options
	}

	if d := t.Spec.LogDriver; d != nil {
		h.LogConfig = container.LogConfig{Type: d.Name, Config: maps.Clone(d.Options)}
	}

	// Package files adds a bind mount for each of these.
	h.Mounts = slices.DeleteFunc(h.Mounts, func(m mount.Mount) bool { return m.Type == mount.TypeImage })
	for i, m := range h.Mounts {
		if m.Type == mount.TypeVolume && m.Source == "" && m.VolumeOptions == nil {
			h.Mounts[i].VolumeOptions = &mount.VolumeOptions{}
		}
	}
	return h
}

// resources returns a task's limits. Reservations matter only to the scheduler.
func resources(r *swarm.ResourceRequirements) container.Resources {
	var out container.Resources
	if r == nil {
		return out
	}

	if l := r.Limits; l != nil {
		out.Memory, out.NanoCPUs = l.MemoryBytes, l.NanoCPUs
		if l.Pids > 0 {
			out.PidsLimit = new(l.Pids)
		}
	}

	out.MemorySwappiness = r.MemorySwappiness
	switch swap := r.SwapBytes; {
	case swap == nil:
	case *swap < 0:
		out.MemorySwap = -1
	default:
		out.MemorySwap = out.Memory + *swap // docker run counts both
	}
	return out
}

// extraHosts turns "ADDRESS NAME ALIAS…" into docker run's NAME:ADDRESS.
func extraHosts(lines []string) []string {
	var out []string
	for _, line := range lines {
		fields := strings.Fields(line)
		for i := 1; i < len(fields); i++ {
			out = append(out, fields[i]+":"+fields[0])
		}
	}
	return out
}

func securityOpts(p *swarm.Privileges) []string {
	if p == nil {
		return nil
	}

	var out []string
	if p.NoNewPrivileges {
		out = append(out, "no-new-privileges=true")
	}

	if s := p.Seccomp; s != nil {
		switch s.Mode {
		case swarm.SeccompModeUnconfined:
			out = append(out, "seccomp=unconfined")
		case swarm.SeccompModeCustom:
			out = append(out, "seccomp="+string(s.Profile))
		}
	}

	if a := p.AppArmor; a != nil && a.Mode == swarm.AppArmorModeDisabled {
		out = append(out, "apparmor=unconfined")
	}

	if l := p.SELinuxContext; l != nil {
		if l.Disable {
			out = append(out, "label=disable")
		}
		for _, part := range [][2]string{{"user", l.User}, {"role", l.Role}, {"type", l.Type}, {"level", l.Level}} {
			if part[1] != "" {
				out = append(out, "label="+part[0]+":"+part[1])
			}
		}
	}
	return out
}

// hostPorts returns the bindings of host-mode ports. The Balancer handles ingress ports.
func hostPorts(ports []api.ServicePort) network.PortMap {
	out := network.PortMap{}
	for _, p := range ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost {
			continue
		}
		port, ok := network.PortFrom(uint16(p.TargetPort), cmp.Or(p.Protocol, network.TCP))
		if !ok {
			continue // rejected by the API
		}
		b := network.PortBinding{}
		if p.PublishedPort != 0 {
			b.HostPort = strconv.Itoa(int(p.PublishedPort))
		}
		for _, ip := range p.Wildcards.HostIPs() {
			b.HostIP = ip
			out[port] = append(out[port], b)
		}
	}
	return out
}

// networkMode is the first network; without one a task is on its host's default bridge.
func networkMode(t *object.Task) container.NetworkMode {
	if len(t.Spec.Networks) == 0 {
		return network.NetworkDefault
	}
	return container.NetworkMode(t.Spec.Networks[0].Target)
}

// networks returns the container's endpoints. It omits the service's names and aliases, which the Balancer registers
// for all replicas.
func networks(t *object.Task) *network.NetworkingConfig {
	out := &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{}}
	for _, n := range t.Spec.Networks {
		if n.Target != network.NetworkHost && n.Target != network.NetworkNone {
			out.EndpointsConfig[n.Target] = &network.EndpointSettings{DriverOpts: n.DriverOpts}
		}
	}
	return out
}

// addReplicaNumber tells a replica its number. A compose file cannot ask for that with a template.
func addReplicaNumber(c *container.Config, t *object.Task) {
	const variable = "MINICTL_REPLICA="
	isSet := slices.ContainsFunc(c.Env, func(kv string) bool { return strings.HasPrefix(kv, variable) })
	if t.Rules().OwnNames && t.Slot > 0 && t.Iteration == nil && !isSet {
		c.Env = append(c.Env, variable+t.Place())
	}
}

// requestKeptAddresses has a container ask for the addresses that its replica keeps.
func requestKeptAddresses(config *network.NetworkingConfig, t *object.Task) {
	for networkID, endpoint := range config.EndpointsConfig {
		for _, address := range t.Addresses[networkID] {
			endpoint.IPAMConfig = cmp.Or(endpoint.IPAMConfig, &network.EndpointIPAMConfig{})
			if address.Is4() {
				endpoint.IPAMConfig.IPv4Address = address
			} else {
				endpoint.IPAMConfig.IPv6Address = address
			}
		}
	}
}

// attached returns the container's addresses by network.
func attached(c *container.NetworkSettings) []object.Attached {
	var out []object.Attached
	for _, key := range slices.Sorted(maps.Keys(c.Networks)) {
		ep := c.Networks[key]
		a := object.Attached{Network: ep.NetworkID}
		v4, v6 := netip.PrefixFrom(ep.IPAddress, ep.IPPrefixLen), netip.PrefixFrom(ep.GlobalIPv6Address, ep.GlobalIPv6PrefixLen)
		for _, p := range []netip.Prefix{v4, v6} {
			if p.IsValid() {
				a.Addresses = append(a.Addresses, p.String())
			}
		}
		if len(a.Addresses) > 0 {
			out = append(out, a)
		}
	}
	return out
}

// withoutPrivate leaves out the ports that a task's options open on one address. Docker's API would show them as open on all.
func withoutPrivate(ports network.PortMap, t *object.Task) network.PortMap {
	private, out := t.Options.Ports, network.PortMap{}
	for port, bindings := range ports {
		out[port] = slices.DeleteFunc(slices.Clone(bindings), func(b network.PortBinding) bool {
			return slices.ContainsFunc(private, func(p object.HostPort) bool {
				return p.Addr.IsValid() && p.Addr == b.HostIP.Unmap() && p.TargetPort == uint32(port.Num()) && p.Protocol == port.Proto()
			})
		})
	}
	return out
}

// published returns the host ports that are bound to the container.
func published(ports network.PortMap) []swarm.PortConfig {
	var out []swarm.PortConfig
	for port, bindings := range ports {
		for _, b := range bindings {
			if n, err := strconv.ParseUint(b.HostPort, 10, 16); err == nil {
				out = append(out, swarm.PortConfig{
					Protocol:      port.Proto(),
					TargetPort:    uint32(port.Num()),
					PublishedPort: uint32(n),
					PublishMode:   swarm.PortConfigPublishModeHost,
				})
			}
		}
	}
	slices.SortFunc(out, swarm.PortConfig.Compare)
	return slices.Compact(out) // IPv4 and IPv6 yield the same entry
}
