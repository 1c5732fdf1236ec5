package object

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// Options are the settings in a spec that Swarm has no field for, and what they mean to the cluster. Its slices and maps are shared, and
// must not be changed.
//
// In the API and in the store they are api.LabelRunOptions and the mounts' labels, which stay in the spec byte for byte: clients get back
// what they sent, and every release sees the same spec. They are parsed where a request arrives and where a record is decoded.
type Options struct {
	// Run is nil if the spec has no run options, or invalid ones.
	Run *api.RunOptions
	// Err says why they are invalid. The API refuses such options, and hosts reject their tasks.
	Err error

	Name string
	// Exclusive is set if the container has a name or an address that no other can have at the same time.
	Exclusive bool
	// Addresses are the fixed ones, by network name.
	Addresses map[string][]netip.Addr
	Ports     []HostPort
	Binds     []mount.Mount
	Joins     []Join
	// Devices are the requests for GPUs and other CDI devices.
	Devices []mobycontainer.DeviceRequest
	// OfHost is set if the container needs something that other hosts may lack, such as a device or an address.
	OfHost bool
	// SharesNetwork is set if the container has another one's network namespace, and SharesData if it writes to its volumes.
	SharesNetwork, SharesData bool

	// HasBindVolume is set if a deploy has put a volume in the place of a bind mount; see manifest.Bind.
	HasBindVolume bool
}

// HostPort is a port that is open only on its replica's host.
type HostPort struct {
	swarm.PortConfig            // PublishedPort is 0 if the host chooses it
	Addr             netip.Addr // invalid for all of the host's addresses
}

// Join names a service whose container lends something to a task's.
type Join struct {
	Service   string
	Namespace bool // rather than only volumes, which outlast its process
}

// Joined is the container that a task has joined.
type Joined struct {
	Container string `json:"container"`     // ID
	PID       int    `json:"pid,omitempty"` // of the process whose namespaces it shares; a restart makes new ones
}

// CutService returns what follows "service:" in a namespace's mode or in VolumesFrom.
func CutService[S ~string](mode S) (rest string, ok bool) {
	return strings.CutPrefix(string(mode), "service:")
}

// ParseOptions reads a spec's labels.
func ParseOptions(spec swarm.TaskSpec) Options {
	if spec.ContainerSpec == nil {
		return Options{}
	}

	o := parseRunOptions(spec)
	o.HasBindVolume = slices.ContainsFunc(spec.ContainerSpec.Mounts, func(m mount.Mount) bool {
		return m.VolumeOptions != nil && manifest.FromLabels(m.VolumeOptions.Labels).Bind != ""
	})
	return o
}

func parseRunOptions(spec swarm.TaskSpec) Options {
	if spec.ContainerSpec.Labels[api.LabelRunOptions] == "" {
		return Options{}
	}

	run, err := api.RunOptionsOf(spec)
	if err != nil {
		return Options{Err: fmt.Errorf("invalid label %s: %w", api.LabelRunOptions, err)}
	}
	return digest(run)
}

// IsSet reports whether the spec has run options, be they valid or not.
func (o Options) IsSet() bool { return o.Run != nil || o.Err != nil }

// VolumeFiles returns those of the run options, which may be nil.
func (o Options) VolumeFiles() map[string]api.VolumeFiles {
	if o.Run == nil {
		return nil
	}
	return o.Run.VolumeFiles
}

// SetSpec gives the service a spec, with the options in it.
func (s *Service) SetSpec(spec swarm.ServiceSpec) {
	s.Spec, s.Options = spec, ParseOptions(spec.TaskTemplate)
}

func digest(run api.RunOptions) Options {
	h := run.HostConfig
	o := Options{Run: &run, Name: run.Name, Exclusive: run.Name != "", Ports: hostPorts(h.PortBindings), Binds: binds(h.Binds)}
	o.Devices = h.DeviceRequests

	o.OfHost = len(h.Devices)+len(h.VolumesFrom) > 0 || h.NetworkMode != "" && !h.NetworkMode.IsNone() ||
		slices.ContainsFunc(o.Ports, func(p HostPort) bool { return p.Addr.IsValid() })

	for name, e := range run.Endpoints {
		if fixed := container.StaticAddresses(e); len(fixed) > 0 {
			if o.Addresses == nil {
				o.Addresses = map[string][]netip.Addr{}
			}
			o.Addresses[name], o.Exclusive = fixed, true
		}
		o.Exclusive = o.Exclusive || e != nil && len(e.MacAddress) > 0
	}

	_, o.SharesNetwork = CutService(h.NetworkMode)
	o.SharesNetwork = o.SharesNetwork || h.NetworkMode.IsContainer()
	for _, mode := range []string{string(h.NetworkMode), string(h.PidMode), string(h.IpcMode)} {
		if name, ok := CutService(mode); ok {
			o.join(Join{Service: name, Namespace: true})
		}
	}

	for _, from := range h.VolumesFrom {
		rest, service := CutService(from)
		name, readOnly, _ := container.VolumesFrom(rest)
		o.SharesData = o.SharesData || !readOnly
		if service {
			o.join(Join{Service: name})
		}
	}
	return o
}

// join keeps the first entry for each service.
func (o *Options) join(j Join) {
	if !slices.ContainsFunc(o.Joins, func(have Join) bool { return have.Service == j.Service }) {
		o.Joins = append(o.Joins, j)
	}
}

func hostPorts(all network.PortMap) (out []HostPort) {
	for port, bindings := range all {
		if len(bindings) == 0 {
			bindings = []network.PortBinding{{}}
		}

		for _, b := range bindings {
			p := HostPort{PortConfig: swarm.PortConfig{
				Protocol: port.Proto(), TargetPort: uint32(port.Num()), PublishMode: swarm.PortConfigPublishModeHost,
			}}
			if r, err := network.ParsePortRange(b.HostPort); err == nil && r.Start() == r.End() {
				p.PublishedPort = uint32(r.Start())
			}
			if !b.HostIP.IsUnspecified() {
				p.Addr = b.HostIP.Unmap()
			}
			out = append(out, p)
		}
	}

	slices.SortFunc(out, func(a, b HostPort) int { return cmp.Or(a.Compare(b.PortConfig), a.Addr.Compare(b.Addr)) })
	return out
}

// Collides reports whether two ports cannot be open on one host.
func (p HostPort) Collides(o HostPort) bool {
	return p.PublishedPort != 0 && p.PublishedPort == o.PublishedPort && cmp.Or(p.Protocol, network.TCP) == cmp.Or(o.Protocol, network.TCP) &&
		(p.Addr == o.Addr || !p.Addr.IsValid() || !o.Addr.IsValid())
}

func binds(all []string) (out []mount.Mount) {
	parsed, _ := container.Mounts(&mobycontainer.HostConfig{Binds: all})
	for _, m := range parsed {
		out = append(out, mount.Mount{Type: m.Type, Source: cmp.Or(m.Name, m.Source), Target: m.Target, ReadOnly: m.ReadOnly})
	}
	return out
}

// Mounts returns the service's mounts, including the Binds of its options.
func (s *Service) Mounts() []mount.Mount {
	return (&Task{Spec: s.Spec.TaskTemplate, Options: s.Options}).Mounts()
}

// Mounts returns the task's mounts, including the Binds of its options.
func (t *Task) Mounts() []mount.Mount {
	if t.Spec.ContainerSpec == nil {
		return nil
	}
	return append(slices.Clip(t.Spec.ContainerSpec.Mounts), t.Options.Binds...)
}

// HasOwnAddress reports whether the port is on an address that not every host has.
func (p HostPort) HasOwnAddress() bool {
	return p.Addr.IsValid() && !p.Addr.IsLoopback() && !p.Addr.IsUnspecified()
}
