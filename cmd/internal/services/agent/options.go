package agent

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The fields that options may set. A service's spec has the others, or they would break a task. The engine refuses by name
// those of these that it does not support.
const (
	configOptions   = "Domainname ExposedPorts Entrypoint Cmd"
	endpointOptions = "IPAMConfig MacAddress GwPriority Links"
	hostOptions     = `Privileged SecurityOpt MaskedPaths ReadonlyPaths Umask Runtime Annotations StorageOpt CgroupParent Cgroup
		Devices DeviceCgroupRules DeviceRequests Binds Tmpfs ShmSize VolumesFrom VolumeDriver
		NetworkMode PortBindings PidMode IpcMode UTSMode CgroupnsMode UsernsMode
		CPUShares CPUPeriod CPUQuota CPURealtimePeriod CPURealtimeRuntime CPUCount CPUPercent CpusetCpus CpusetMems
		MemoryReservation MemorySwap OomKillDisable IOMaximumIOps IOMaximumBandwidth
		BlkioWeight BlkioWeightDevice BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps`
)

// overlay copies the allowed fields that are set in from, and returns the names of the other fields that are.
func overlay[T any](to, from *T, prefix, allowed string) (refused []string) {
	dst, src, names := reflect.ValueOf(to).Elem(), reflect.ValueOf(from).Elem(), strings.Fields(allowed)
	for _, f := range reflect.VisibleFields(src.Type()) {
		switch v := src.FieldByIndex(f.Index); {
		case f.Anonymous || v.IsZero():
		case slices.Contains(names, f.Name):
			dst.FieldByIndex(f.Index).Set(v)
		case v.Kind() != reflect.Slice && v.Kind() != reflect.Map || v.Len() > 0:
			refused = append(refused, prefix+f.Name)
		}
	}
	return refused
}

// applyOptions adds a task's api.RunOptions to its request. ids holds the IDs of its networks by name.
func applyOptions(req container.CreateRequest, t *object.Task, ids map[string]string) error {
	o, err := api.RunOptionsOf(t.Spec)
	if err != nil {
		return apierror.Invalid("invalid label %s: %v", api.LabelRunOptions, err)
	}

	delete(req.Labels, api.LabelRunOptions)
	if o.Name != "" {
		req.Labels[object.LabelName] = o.Name
	}

	refused := slices.Concat(applyConfig(req.Config, o.Config), applyHost(req.HostConfig, o.HostConfig))
	if err := join(req.HostConfig, t.Joined); err != nil {
		return err
	}

	endpoints := req.NetworkingConfig.EndpointsConfig
	if mode := req.HostConfig.NetworkMode; o.HostConfig.NetworkMode != "" && (mode.IsUserDefined() || mode.IsBridge()) {
		endpoints[string(mode)] = &network.EndpointSettings{}
	}
	for _, name := range slices.Sorted(maps.Keys(o.Endpoints)) {
		to := endpoints[name]
		if id, known := ids[name]; known {
			to = endpoints[id]
		}
		if to == nil {
			return apierror.Invalid("its run options have settings for network %s, which it is not on", name)
		}
		if from := o.Endpoints[name]; from != nil {
			refused = append(refused, overlay(to, from, "Endpoints."+name+".", endpointOptions)...)
		}
	}

	if len(refused) > 0 {
		return apierror.Invalid("its run options cannot set %s: leave that to the service's own fields", strings.Join(refused, ", "))
	}
	return nil
}

// applyConfig lets options clear the image's entrypoint and command. To set them is the spec's job.
func applyConfig(to, from *container.Config) (refused []string) {
	if strings.Join(from.Entrypoint, " ") != "" || from.Entrypoint != nil && len(to.Entrypoint) > 0 {
		refused = append(refused, "Config.Entrypoint")
	}
	if strings.Join(from.Cmd, " ") != "" || from.Cmd != nil && len(to.Cmd) > 0 {
		refused = append(refused, "Config.Cmd")
	}
	return append(refused, overlay(to, from, "Config.", configOptions)...)
}

func applyHost(to, from *container.HostConfig) (refused []string) {
	if from.NetworkMode.IsHost() || from.NetworkMode.IsDefault() {
		refused = append(refused, "HostConfig.NetworkMode "+string(from.NetworkMode))
	}

	security, ports := slices.Concat(to.SecurityOpt, from.SecurityOpt), to.PortBindings
	for port, bindings := range from.PortBindings {
		ports[port] = append(ports[port], bindings...)
	}

	refused = append(refused, overlay(to, from, "HostConfig.", hostOptions)...)
	to.SecurityOpt, to.PortBindings = security, ports
	return refused
}

// join replaces each service:NAME by the container that the leader has chosen.
func join(h *container.HostConfig, joined map[string]object.Joined) (err error) {
	resolve := func(ref, prefix string) string {
		rest, ok := object.CutService(ref)
		if !ok {
			return ref
		}

		name, _, _ := strings.Cut(rest, ":")
		id := joined[name].Container
		if id == "" || prefix != "" && name != rest {
			err = apierror.Invalid("its run options have %q, which names no service's container", ref)
		}
		return prefix + id + rest[len(name):]
	}

	const prefix = "container:"
	h.NetworkMode = container.NetworkMode(resolve(string(h.NetworkMode), prefix))
	h.PidMode = container.PidMode(resolve(string(h.PidMode), prefix))
	h.IpcMode = container.IpcMode(resolve(string(h.IpcMode), prefix))
	for i, from := range h.VolumesFrom {
		h.VolumesFrom[i] = resolve(from, "")
	}
	return err
}

// request returns the create request for a task whose files and templates are filled in.
func (a *Agent) request(ctx context.Context, t *object.Task) (container.CreateRequest, error) {
	req := request(a.withDefaults(t))
	if !api.HasRunOptions(t.Spec) {
		return req, nil
	}

	ids := map[string]string{}
	for _, on := range t.Spec.Networks {
		name, err := a.cfg.NetworkName(ctx, on.Target)
		if err != nil {
			return req, err
		}
		ids[name] = on.Target
	}

	if err := applyOptions(req, t, ids); err != nil {
		return req, fmt.Errorf("service %s: %w", t.Name, err)
	}
	if len(t.Spec.ContainerSpec.Args) > 0 || len(req.Cmd) == 0 {
		return req, nil
	}
	return req, a.clearCmd(ctx, req.Config)
}

// clearCmd keeps the engine from adding the image's command, which it does unless the request has an entrypoint.
func (a *Agent) clearCmd(ctx context.Context, c *container.Config) error {
	c.Cmd = nil
	if len(c.Entrypoint) > 0 {
		return nil
	}

	img, err := a.cfg.Images.ImageInspect(ctx, c.Image)
	if c.Entrypoint == nil && img.Config != nil {
		c.Entrypoint = img.Config.Entrypoint
	}
	if len(c.Entrypoint) == 0 {
		c.Entrypoint = []string{""}
	}
	return err
}
