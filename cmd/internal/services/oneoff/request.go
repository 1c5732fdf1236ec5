package oneoff

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/container"
)

// label on a one-off's container holds the ID under which its secrets and configs are kept.
const label = "io.minictl.oneoff"

// name returns the container's name. Its default is compose's.
func name(o api.OneOff, id string) string {
	return cmp.Or(o.Name, o.Stack+"-"+shortName(o)+"-run-"+id[:12])
}

func shortName(o api.OneOff) string { return strings.TrimPrefix(o.Service, o.Stack+"_") }

// standApart takes from a replica's request all by which the service is found: its labels, names, addresses and ports.
func standApart(req mobycontainer.CreateRequest, o api.OneOff, id string) {
	req.Hostname, req.Domainname = "", "" // a host name resolves like any other
	for _, e := range req.NetworkingConfig.EndpointsConfig {
		e.IPAMConfig, e.MacAddress = nil, nil
	}
	if !o.ServicePorts {
		req.HostConfig.PortBindings = network.PortMap{}
	}

	// Proxies route by these.
	routed := slices.ContainsFunc(slices.Collect(maps.Keys(req.Labels)), func(key string) bool { return strings.HasPrefix(key, "traefik.") })
	req.Env = slices.DeleteFunc(req.Env, func(kv string) bool { return strings.HasPrefix(kv, "VIRTUAL_HOST=") })
	maps.DeleteFunc(req.Labels, func(key, _ string) bool {
		if key == api.LabelCloudMetadata { // it needs the same credentials as the service
			return false
		}
		return slices.ContainsFunc([]string{"com.docker.swarm.", "io.minictl.", "traefik.", "caddy"}, func(p string) bool {
			return strings.HasPrefix(key, p)
		})
	})
	if routed {
		req.Labels["traefik.enable"] = "false"
	}

	maps.Copy(req.Labels, o.Labels)
	maps.Copy(req.Labels, map[string]string{label: id, api.LabelComposeOneOff: "True", api.LabelComposeProject: o.Stack, api.LabelStack: o.Stack})
	req.Labels[api.LabelComposeService] = cmp.Or(req.Labels[api.LabelComposeService], shortName(o))
}

// override applies the command line, as compose does.
func override(req mobycontainer.CreateRequest, o api.OneOff) error {
	c, h := req.Config, req.HostConfig
	c.User, c.WorkingDir = cmp.Or(o.User, c.User), cmp.Or(o.WorkingDir, c.WorkingDir)
	c.Tty, c.OpenStdin, c.AttachStdout, c.AttachStderr = o.TTY, o.Stdin, !o.Detach, !o.Detach
	c.AttachStdin, c.StdinOnce = o.Stdin && !o.Detach, o.Stdin && !o.Detach
	h.AutoRemove, h.ConsoleSize = o.Remove, o.ConsoleSize

	if o.Entrypoint != nil || len(o.Command) > 0 {
		c.Cmd = o.Command
	}
	if o.Entrypoint != nil {
		c.Entrypoint = o.Entrypoint
		if len(o.Entrypoint) == 0 {
			c.Entrypoint = []string{""}
		}
	}

	for _, kv := range o.Env {
		key, _, _ := strings.Cut(kv, "=")
		c.Env = append(slices.DeleteFunc(c.Env, func(had string) bool { return strings.HasPrefix(had+"=", key+"=") }), kv)
	}

	h.CapAdd, h.CapDrop = append(without(h.CapAdd, o.CapDrop), o.CapAdd...), append(without(h.CapDrop, o.CapAdd), o.CapDrop...)
	maps.Copy(h.PortBindings, o.Ports)
	return addBinds(h, o.Binds)
}

func without(capabilities, these []string) []string {
	plain := func(c string) string { return strings.TrimPrefix(strings.ToUpper(c), "CAP_") }
	return slices.DeleteFunc(slices.Clone(capabilities), func(c string) bool {
		return slices.ContainsFunc(these, func(other string) bool { return plain(c) == plain(other) })
	})
}

// addBinds mounts those of -v, in place of what the service has at their paths.
func addBinds(h *mobycontainer.HostConfig, binds []string) error {
	more, err := container.Mounts(&mobycontainer.HostConfig{Binds: binds})
	if err != nil {
		return err
	}

	maps.DeleteFunc(h.Tmpfs, func(target, _ string) bool { return covers(more, target) })
	h.Mounts = slices.DeleteFunc(h.Mounts, func(m mount.Mount) bool { return covers(more, m.Target) })
	h.Binds = append(slices.DeleteFunc(slices.Clone(h.Binds), func(b string) bool {
		own, _ := container.Mounts(&mobycontainer.HostConfig{Binds: []string{b}}) // the engine reports an invalid one
		return len(own) == 1 && covers(more, own[0].Target)
	}), binds...)
	return nil
}
