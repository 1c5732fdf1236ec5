package engine

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/logs"
	"github.com/minictl/minictl/runtime/oci"
)

// ContainerInspect describes a container in docker's form.
func (e *Engine) ContainerInspect(ctx context.Context, ref string, size bool) (mobycontainer.InspectResponse, error) {
	c, err := e.cfg.Containers.Find(ref)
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
		ResolvConfPath:  filepath.Join(e.cfg.Containers.Dir(s.ID), "resolv.conf"),
		HostnamePath:    filepath.Join(e.cfg.Containers.Dir(s.ID), "hostname"),
		HostsPath:       filepath.Join(e.cfg.Containers.Dir(s.ID), "hosts"),
		LogPath:         e.logPath(&s),
		Driver:          "overlayfs",
		Platform:        s.Platform,
		HostConfig:      s.HostConfig,
		Config:          s.Config,
		Mounts:          e.mountPoints(&s),
		ExecIDs:         e.execIDs(s.ID),
		RestartCount:    st.RestartCount,
		AppArmorProfile: e.appArmor(&s),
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
			SandboxKey: st.SandboxPath, Ports: e.cfg.Ports.Map(&s, &st), Networks: endpointSettings(&s, &st),
		},
	}

	if st.SandboxPath != "" {
		r.NetworkSettings.SandboxID = s.ID
	}
	if links := e.cfg.Names.InspectLinks(&s); len(links) > 0 {
		h := *s.HostConfig
		h.Links, r.HostConfig = links, &h
	}

	if size {
		own, whole := e.containerSizes(ctx, &s)
		r.SizeRw, r.SizeRootFs = &own, &whole
	}
	return r, nil
}

// ContainerMAC returns the MAC address that was requested on a container's first network, or nil.
// A generated one does not count: a tool that recreates the container would pin it.
func (e *Engine) ContainerMAC(id string) network.HardwareAddr {
	c, err := e.cfg.Containers.Find(id)
	if err != nil {
		return nil
	}

	s := c.Spec()
	if len(s.NetworkOrder) == 0 || s.Networks[s.NetworkOrder[0]] == nil {
		return nil
	}
	return s.Networks[s.NetworkOrder[0]].MacAddress
}

// logPath returns the current log file, which docker shows only for the json-file driver.
func (e *Engine) logPath(s *container.Spec) string {
	if s.HostConfig.LogConfig.Type != container.LogJSON {
		return ""
	}
	return logs.Path(e.logDir(s.ID))
}

func (e *Engine) appArmor(s *container.Spec) string {
	sec, err := container.NewSecurity(s.HostConfig.SecurityOpt)
	if err != nil {
		return "" // create would have refused it
	}
	return oci.AppArmor(s.HostConfig, sec, e.cfg.Host)
}

// stamp formats a time as docker does, the zero time included.
func stamp(t time.Time) string { return t.Format(time.RFC3339Nano) }

// execIDs returns a container's execs that have not exited.
func (e *Engine) execIDs(containerID string) []string {
	e.mu.RLock()
	defer e.mu.RUnlock()
	var out []string
	for id, x := range e.execs {
		if x.containerID == containerID && !x.endedBefore(time.Now().Add(time.Hour)) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

// endpointSettings returns the requested endpoints with their current status.
func endpointSettings(s *container.Spec, st *state.Status) map[string]*network.EndpointSettings {
	out := map[string]*network.EndpointSettings{}
	for key, set := range s.Networks {
		c := set.Copy()
		if key != network.NetworkBridge { // the default bridge has no DNS names
			c.DNSNames = discovery.Of(s, set)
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
