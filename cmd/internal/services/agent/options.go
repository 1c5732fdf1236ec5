package agent

import (
	"cmp"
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

// applyOptions adds a task's options to its request. ids holds the IDs of its networks by name.
func applyOptions(req container.CreateRequest, t *object.Task, ids map[string]string) error {
	if err := t.Options.Err; err != nil {
		return apierror.Invalid("%v", err)
	}
	o := t.Options.Run
	if o == nil {
		return nil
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
			refused = append(refused, apply(setEndpoint, to, from, "Endpoints."+name+".")...)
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
	return append(refused, apply(setConfig, to, from, "Config.")...)
}

func applyHost(to, from *container.HostConfig) (refused []string) {
	if from.NetworkMode.IsHost() || from.NetworkMode.IsDefault() {
		refused = append(refused, "HostConfig.NetworkMode "+string(from.NetworkMode))
	}
	return append(refused, apply(setHost, to, from, "HostConfig.")...)
}

// apply calls set, and names the fields of from that it leaves out. A service's spec has those, or they would break a task.
func apply[T any](set func(to, from *T), to, from *T, prefix string) (refused []string) {
	var taken T
	set(&taken, from)
	set(to, from)

	for _, f := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		v := reflect.ValueOf(from).Elem().FieldByIndex(f.Index)
		empty := v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
		if !f.Anonymous && !empty && reflect.ValueOf(taken).FieldByIndex(f.Index).IsZero() {
			refused = append(refused, prefix+f.Name)
		}
	}
	return refused
}

// What options may set. The engine refuses by name what it does not support of that. What it or join changes is copied, because
// a task's options are shared.

func setConfig(to, from *container.Config) {
	to.Domainname, to.ExposedPorts = from.Domainname, maps.Clone(from.ExposedPorts)
	if from.Entrypoint != nil {
		to.Entrypoint = from.Entrypoint
	}
	if from.Cmd != nil {
		to.Cmd = from.Cmd
	}
}

func setEndpoint(to, from *network.EndpointSettings) {
	to.IPAMConfig, to.MacAddress, to.GwPriority, to.Links = from.IPAMConfig.Copy(), from.MacAddress, from.GwPriority, from.Links
}

func setHost(to, from *container.HostConfig) {
	to.Privileged, to.SecurityOpt, to.Umask = from.Privileged, slices.Concat(to.SecurityOpt, from.SecurityOpt), from.Umask
	to.MaskedPaths, to.ReadonlyPaths, to.Runtime, to.Annotations = from.MaskedPaths, from.ReadonlyPaths, from.Runtime, from.Annotations
	to.Devices, to.DeviceCgroupRules, to.DeviceRequests = slices.Clone(from.Devices), from.DeviceCgroupRules, from.DeviceRequests

	to.Binds, to.Tmpfs, to.ShmSize, to.StorageOpt = from.Binds, from.Tmpfs, from.ShmSize, from.StorageOpt
	to.VolumesFrom, to.VolumeDriver = slices.Clone(from.VolumesFrom), from.VolumeDriver

	to.NetworkMode, to.PidMode, to.IpcMode, to.UTSMode = cmp.Or(from.NetworkMode, to.NetworkMode), from.PidMode, from.IpcMode, from.UTSMode
	to.CgroupnsMode, to.UsernsMode, to.CgroupParent, to.Cgroup = from.CgroupnsMode, from.UsernsMode, from.CgroupParent, from.Cgroup

	to.CPUShares, to.CPUPeriod, to.CPUQuota, to.CPUCount = from.CPUShares, from.CPUPeriod, from.CPUQuota, from.CPUCount
	to.CPURealtimePeriod, to.CPURealtimeRuntime = from.CPURealtimePeriod, from.CPURealtimeRuntime
	to.CPUPercent, to.CpusetCpus, to.CpusetMems = from.CPUPercent, from.CpusetCpus, from.CpusetMems
	to.MemoryReservation, to.MemorySwap, to.OomKillDisable = from.MemoryReservation, cmp.Or(from.MemorySwap, to.MemorySwap), from.OomKillDisable

	to.IOMaximumIOps, to.IOMaximumBandwidth = from.IOMaximumIOps, from.IOMaximumBandwidth
	to.BlkioWeight, to.BlkioWeightDevice = from.BlkioWeight, from.BlkioWeightDevice
	to.BlkioDeviceReadBps, to.BlkioDeviceWriteBps = from.BlkioDeviceReadBps, from.BlkioDeviceWriteBps
	to.BlkioDeviceReadIOps, to.BlkioDeviceWriteIOps = from.BlkioDeviceReadIOps, from.BlkioDeviceWriteIOps

	if to.PortBindings == nil {
		to.PortBindings = network.PortMap{}
	}
	for port, bindings := range from.PortBindings {
		to.PortBindings[port] = append(to.PortBindings[port], bindings...)
	}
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

// Translator turns tasks into containers of this host.
type Translator struct {
	Images      Images
	NetworkName func(ctx context.Context, id string) (string, error)
}

func (a *Agent) request(ctx context.Context, t *object.Task) (container.CreateRequest, error) {
	req, err := Translator{a.cfg.Images, a.cfg.NetworkName}.Request(ctx, a.withDefaults(t))
	if err != nil {
		return req, err
	}

	if req.HostConfig.OomScoreAdj == 0 {
		req.HostConfig.OomScoreAdj = a.defaultOOMScore(t)
	}
	addReplicaNumber(req.Config, t)
	requestKeptAddresses(req.NetworkingConfig, t)
	return req, a.mountInherited(ctx, req.HostConfig, t)
}

// Request returns the create request for a task whose files and templates are filled in.
func (tr Translator) Request(ctx context.Context, t *object.Task) (container.CreateRequest, error) {
	req := request(t)
	if !t.Options.IsSet() {
		return req, nil
	}

	ids := map[string]string{}
	for _, on := range t.Spec.Networks {
		name, err := tr.NetworkName(ctx, on.Target)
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
	return req, tr.clearCmd(ctx, req.Config)
}

// clearCmd keeps the engine from adding the image's command, which it does unless the request has an entrypoint.
func (tr Translator) clearCmd(ctx context.Context, c *container.Config) error {
	c.Cmd = nil
	if len(c.Entrypoint) > 0 {
		return nil
	}

	img, err := tr.Images.ImageInspect(ctx, c.Image)
	if c.Entrypoint == nil && img.Config != nil {
		c.Entrypoint = img.Config.Entrypoint
	}
	if len(c.Entrypoint) == 0 {
		c.Entrypoint = []string{""}
	}
	return err
}
