package engine

import (
	"cmp"
	"context"
	"path/filepath"
	"sync"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/oci"
)

// Inspector reports containers' configuration, status, processes and resource usage. It changes no container.
type Inspector struct {
	host       oci.Host
	background *background.Group
	events     *eventlog.Feed
	containers *inventory.Inventory
	volumes    *volumes.Volumes
	ports      *ports.Ports
	catalog    *catalog.Catalog
	directory  *directory.Directory
	names      *discovery.Names
	files      Files
	images     Images
	received   func(state.Status) (iface string, received nl.Traffic)

	logs  *Logs
	execs *Execs

	showsServicePorts bool // see WithServicePorts
}

func newInspector(cfg Config, logs *Logs, execs *Execs) *Inspector {
	return &Inspector{
		host:       cfg.Host,
		background: cfg.Background,
		events:     cfg.Events,
		containers: cfg.Containers,
		volumes:    cfg.Volumes,
		ports:      cfg.Ports,
		catalog:    cfg.Catalog,
		directory:  cfg.Directory,
		names:      cfg.Names,
		files:      cfg.Files,
		images:     cfg.Images,
		received:   cfg.Received,
		logs:       logs,
		execs:      execs,
	}
}

// ContainerInspect describes a container in docker's form.
func (in *Inspector) ContainerInspect(
	ctx context.Context, ref string, size bool,
) (mobycontainer.InspectResponse, error) {
	c, err := in.containers.Find(ref)
	if err != nil {
		return mobycontainer.InspectResponse{}, err
	}

	s, st := c.Spec(), c.Status()
	args := s.Args()
	r := mobycontainer.InspectResponse{
		ID:              s.ID,
		Created:         s.Created.Format(time.RFC3339Nano),
		Path:            args[0],
		Args:            args[1:],
		Image:           s.ImageID,
		Name:            "/" + s.Name,
		ResolvConfPath:  filepath.Join(in.containers.Dir(s.ID), "resolv.conf"),
		HostnamePath:    filepath.Join(in.containers.Dir(s.ID), "hostname"),
		HostsPath:       filepath.Join(in.containers.Dir(s.ID), "hosts"),
		LogPath:         in.logs.logPath(&s),
		Driver:          "overlayfs",
		Platform:        s.Platform,
		HostConfig:      s.HostConfig,
		Config:          s.Config,
		Mounts:          in.mountPoints(&s),
		ExecIDs:         in.execs.execIDs(s.ID),
		RestartCount:    st.RestartCount,
		AppArmorProfile: in.appArmor(&s),
		State: &mobycontainer.State{
			Status:     st.State,
			Running:    st.Active(),
			Paused:     st.State == mobycontainer.StatePaused,
			Restarting: st.State == mobycontainer.StateRestarting,
			Health:     st.Health,
			Dead:       st.State == mobycontainer.StateDead,
			OOMKilled:  st.OOMKilled,
			Pid:        st.Pid,
			ExitCode:   st.ExitCode,
			Error:      st.Error,
			StartedAt:  stamp(st.StartedAt),
			FinishedAt: stamp(st.FinishedAt),
		},
		NetworkSettings: &mobycontainer.NetworkSettings{
			SandboxKey: st.SandboxPath, Ports: in.portMap(&s, &st), Networks: endpointSettings(&s, &st, in.networkNames(ctx)),
		},
	}

	if st.SandboxPath != "" {
		r.NetworkSettings.SandboxID = s.ID
	}
	if links := in.names.InspectLinks(&s); len(links) > 0 {
		h := *s.HostConfig
		h.Links, r.HostConfig = links, &h
	}
	requestServicePorts(&r, in.servicePorts(&s, &st))

	if size {
		own, whole := in.containerSizes(ctx, &s, map[string]int64{})
		r.SizeRw, r.SizeRootFs = &own, &whole
	}
	return r, nil
}

// ContainerMAC returns the MAC address that was requested on a container's first network, or nil.
// A generated one does not count: a tool that recreates the container would pin it.
func (in *Inspector) ContainerMAC(id string) network.HardwareAddr {
	c, err := in.containers.Find(id)
	if err != nil {
		return nil
	}

	s := c.Spec()
	if len(s.NetworkOrder) == 0 || s.Networks[s.NetworkOrder[0]] == nil {
		return nil
	}
	return s.Networks[s.NetworkOrder[0]].MacAddress
}

func (in *Inspector) appArmor(s *container.Spec) string {
	sec, err := container.NewSecurity(s.HostConfig.SecurityOpt)
	if err != nil {
		return "" // create would have refused it
	}
	return oci.AppArmor(s.HostConfig, sec, in.host)
}

// stamp formats a time as docker does, the zero time included.
func stamp(t time.Time) string { return t.Format(time.RFC3339Nano) }

// networkNames returns the networks' names by ID. It reads them at its first call, which only a stopped container causes.
type networkNames func() map[string]string

func (in *Inspector) networkNames(ctx context.Context) networkNames {
	return sync.OnceValue(func() map[string]string {
		networks, _ := in.catalog.All(ctx) // after an error, a network is shown as it was given
		names := map[string]string{}
		for _, n := range networks {
			names[n.ID] = n.Name
		}
		return names
	})
}

// endpointSettings returns the requested endpoints with their current status.
func endpointSettings(s *container.Spec, st *state.Status, names networkNames) map[string]*network.EndpointSettings {
	out := map[string]*network.EndpointSettings{}
	for key, set := range s.Networks {
		c := set.Copy()
		if key != network.NetworkBridge { // the default bridge has no DNS names
			c.DNSNames = discovery.Of(s, set)
		}
		if len(st.Endpoints) == 0 { // a network may have been given by its ID
			key = cmp.Or(names()[key], key)
		}
		out[key] = c
	}

	mode := s.HostConfig.NetworkMode
	if mode.IsHost() || mode.IsNone() {
		out[string(mode)] = &network.EndpointSettings{}
	}

	for _, ep := range st.Endpoints {
		c, ok := out[ep.Key]
		if !ok {
			continue
		}

		c.NetworkID, c.EndpointID = ep.NetworkID, ep.ID
		if ep.Address.IsValid() {
			c.IPAddress, c.IPPrefixLen = ep.Address.Addr(), ep.Address.Bits()
		}
		if ep.Address6.IsValid() {
			c.GlobalIPv6Address, c.GlobalIPv6PrefixLen = ep.Address6.Addr(), ep.Address6.Bits()
		}

		c.IPv6Gateway = ep.Gateway6
		c.MacAddress = network.HardwareAddr(ep.HardwareAddr())
		c.Gateway = ep.Gateway
		if ep.Key != ep.NetworkName { // given by ID: shown by name
			delete(out, ep.Key)
			out[ep.NetworkName] = c
		}
	}
	return out
}

// containerSizes returns the size of a container's own layer, and that plus its image's; -1 if unknown. imageSizes remembers
// the images by their IDs, because most containers of a list share a few.
func (in *Inspector) containerSizes(ctx context.Context, s *container.Spec, imageSizes map[string]int64) (own, whole int64) {
	own, err := in.files.Usage(ctx, s.ID)
	if err != nil {
		return -1, -1
	}

	if _, isKnown := imageSizes[s.ImageID]; !isKnown {
		img, err := in.images.Image(ctx, s.ImageID)
		if err != nil {
			return own, -1
		}
		imageSizes[s.ImageID] = img.Size
	}
	return own, own + imageSizes[s.ImageID]
}
