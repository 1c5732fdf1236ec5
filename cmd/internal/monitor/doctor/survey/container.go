package survey

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/sockets"
	runtimecontainer "github.com/minictl/minictl/runtime/container"
)

// Containers gives access to this host's containers and networks.
type Containers interface {
	ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error)
	NetworkInspect(ctx context.Context, ref, scope string, verbose bool) (api.NetworkInspect, error)
	NetworkList(ctx context.Context, f api.Filters) ([]network.Summary, error)
	// Records returns a cluster-wide network's endpoints on all hosts.
	Records(network string) []cluster.Owned
	// Carrier names a network's plugin, if any, and its key for Records.
	Carrier(ctx context.Context, networkID string) (plugin, key string)
	// PluginFaults says, by network name, which plugin does not answer.
	PluginFaults(ctx context.Context) map[string]string
	// RefusedAtMetadata returns the running containers that the cloud's metadata was refused to, and whether there were others.
	RefusedAtMetadata() (running []runtimecontainer.Spec, hasOthers bool, err error)
}

// containerRequest asks a host to describe one of its containers.
type containerRequest struct {
	Name string `json:"name"`
}

func (s *Survey) serveContainer(ctx context.Context, req containerRequest) (doctor.Container, error) {
	b, _, err := s.inspect(ctx, req.Name)
	return b, err
}

// inspect describes a local container and returns the path of its sandbox.
func (s *Survey) inspect(ctx context.Context, name string) (doctor.Container, string, error) {
	containers := s.containers
	if containers == nil {
		return doctor.Container{}, "", fmt.Errorf("no container %s: this host has none: %w", name, errdefs.ErrNotFound)
	}

	c, err := containers.ContainerInspect(ctx, name, false)
	if err != nil {
		return doctor.Container{}, "", err
	}

	b := doctor.Container{Name: strings.TrimPrefix(c.Name, "/"), Host: s.cluster.Self().Name, Running: c.State.Running}
	if c.Config != nil {
		labels := c.Config.Labels
		isOneOff := labels[api.LabelComposeOneOff] == "True" && labels[api.LabelStack] != "" // it has its service's networks
		b.Task = labels[object.LabelTaskID] != "" || isOneOff
		b.Stack = labels[api.LabelStack]
	}

	for key, ep := range c.NetworkSettings.Networks {
		p := doctor.Endpoint{Network: key, ID: ep.NetworkID, Unnamed: len(ep.DNSNames) == 0, Addr: ep.IPAddress, HasGateway: ep.Gateway.IsValid()}
		if !p.Addr.IsValid() {
			p.Addr = ep.GlobalIPv6Address
		}
		if n, err := containers.NetworkInspect(ctx, ep.NetworkID, "", false); err == nil {
			p.Network, p.Global, p.Hubs = n.Name, spansHosts(n.Network), n.Hubs
			p.Plugin, p.Key = containers.Carrier(ctx, ep.NetworkID)
			if icc, err := strconv.ParseBool(n.Options[optionICC]); err == nil && n.Driver == "bridge" {
				p.NoICC = !icc
			}
			for _, pool := range n.IPAM.Config {
				if n.Driver == "macvlan" && pool.Subnet.Contains(p.Addr) {
					p.LAN = pool.Subnet
				}
			}
		}
		if p.Network != api.EdgeNetwork { // only the proxies reach it there
			b.Endpoints = append(b.Endpoints, p)
		}
	}

	slices.SortFunc(b.Endpoints, func(a, b doctor.Endpoint) int { return strings.Compare(a.Network, b.Network) })
	if c.State.Pid > 0 {
		b.Listens = listeners(c.State.Pid)
		if c.ResolvConfPath != "" {
			b.Nameserver = foreignNameserver(fmt.Sprintf("/proc/%d/root", c.State.Pid))
		}
	}
	return b, c.NetworkSettings.SandboxKey, nil
}

// metadataRefusals returns who was refused at the cloud's metadata service on this host.
func (s *Survey) metadataRefusals() (refusals []doctor.MetadataRefusal) {
	if s.containers == nil {
		return nil
	}
	running, hasOthers, err := s.containers.RefusedAtMetadata()
	if err != nil {
		s.log.Debug("read the packet rules", "err", err)
	}

	for _, spec := range running {
		_, service := object.ServiceOf(&spec)
		refusals = append(refusals, doctor.MetadataRefusal{Container: spec.Name, Service: service})
	}
	if hasOthers {
		refusals = append(refusals, doctor.MetadataRefusal{})
	}
	return refusals
}

// optionICC is the bridge option that allows traffic between containers.
const optionICC = "com.docker.network.bridge.enable_icc"

// listeners returns the listening TCP sockets in a process's network namespace.
func listeners(pid int) (out []netip.AddrPort) {
	_ = sockets.Each(pid, "tcp", func(s sockets.Socket) { // it fails if the process has exited
		if s.State == sockets.Listening && s.Local.Addr().String() != resolver {
			out = append(out, s.Local)
		}
	})
	return out
}

// describeOn asks a host to describe one of its containers.
func (s *Survey) describeOn(ctx context.Context, host cluster.Member, name string) (doctor.Container, error) {
	c, err := ask(ctx, s, callContainer, host.ID, containerRequest{name})
	if _, is := s.worker(host.ID); is {
		c = c.FromWorker(host.Name)
	}
	return c, err
}

// certainPrefix is the length from which a name is not the start of an ID by chance.
const certainPrefix = 6

// find searches all hosts for a container, or only this one if it is a worker. It also returns the hosts that did not respond.
func (s *Survey) find(ctx context.Context, name string) (found doctor.Container, unanswered []string) {
	found = doctor.Container{Name: name}
	byChance := func(c doctor.Container) bool { return len(name) < certainPrefix && !c.Named(name) }
	var mu sync.Mutex
	var wg sync.WaitGroup
	self, onWorker := s.cluster.Self(), false
	for _, m := range s.cluster.Members() {
		if m.Witness || self.IsWorker() && m.ID != self.ID {
			continue
		}

		wg.Go(func() {
			b, err := s.describeOn(ctx, m, name)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case errdefs.IsNotFound(err), errdefs.IsInvalidArgument(err): // an invalid name matches no container
			case err != nil:
				unanswered = append(unanswered, m.Name)
			case found.Host != "" && !byChance(found) && byChance(b): // as on one host, the name db comes before an ID that begins so
			case found.Host == "" || byChance(found) && !byChance(b) || !found.Running && b.Running,
				found.Running == b.Running && onWorker && !m.IsWorker(): // a worker cannot stand in for a manager's container
				found, onWorker = b, m.IsWorker()
			}
		})
	}
	wg.Wait()
	slices.Sort(unanswered)
	return found, unanswered
}
