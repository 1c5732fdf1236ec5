package composefile

import (
	"cmp"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/container"

	rules "github.com/minictl/minictl/runtime/container"
)

// setDevices translates the devices, the GPUs and the runtime, which can stand for GPUs. It follows setProcess and setMounts.
func (tr *containerTranslator) setDevices() {
	h := &tr.run.host
	request := func(key string, r container.DeviceRequest) {
		tr.run.set(key, func() { h.DeviceRequests = append(h.DeviceRequests, r) })
	}

	for _, d := range tr.given.Devices {
		if !absolute(d.Source) {
			request("devices", container.DeviceRequest{Driver: rules.DriverCDI, DeviceIDs: []string{cdiName(d)}})
			continue
		}
		h.Devices = append(h.Devices, container.DeviceMapping{
			PathOnHost: d.Source, PathInContainer: cmp.Or(d.Target, d.Source), CgroupPermissions: cmp.Or(d.Permissions, "rwm"),
		})
		tr.needs.need(true, "it uses the device "+d.Source)
	}
	for _, gpu := range tr.given.Gpus {
		gpu.Capabilities = appendNew(slices.Clone(gpu.Capabilities), "gpu")
		request("gpus", deviceRequest(gpu))
	}
	for _, d := range value(value(tr.given.Deploy).Resources.Reservations).Devices {
		request("deploy.resources.reservations.devices", deviceRequest(d))
	}

	tr.run.set("runtime", func() {
		h.Runtime = tr.given.Runtime
		rules.ReplaceNVIDIARuntime(&tr.run.config, h)
	})

	// A volume that is filled from the folder decides the host. With a constraint, the plan checks that host's devices first.
	hasFilledVolume := slices.ContainsFunc(tr.needs.ties, func(t tie) bool { return t.kind == copied })
	tr.needs.need(len(h.DeviceRequests) > 0 && hasFilledVolume, "the files of its relative mounts are there")
}

// cdiName restores a name that the loader has split at a colon, such as that of the MIG instance nvidia.com/gpu=0:1.
func cdiName(d types.DeviceMapping) string {
	if d.Target == "" || d.Target == d.Source {
		return d.Source
	}
	return d.Source + ":" + d.Target
}

func deviceRequest(d types.DeviceRequest) container.DeviceRequest {
	return container.DeviceRequest{
		Driver: d.Driver, Count: int(d.Count), DeviceIDs: d.IDs, Capabilities: [][]string{d.Capabilities}, Options: d.Options,
	}
}
