package container

import (
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"tags.cncf.io/container-device-interface/pkg/parser"
)

// A device request is --gpus, or --device with a name of the Container Device Interface (CDI), such as nvidia.com/gpu=0.
// Both are served by CDI devices. Hosts and the scheduler share the rules in this file.

// DriverCDI is the driver of a request that lists CDI names.
const DriverCDI = "cdi"

const (
	driverNVIDIA = "nvidia"
	driverAMD    = "amd"
)

// gpuVendor is a vendor whose GPUs a request can ask for without their CDI names.
type gpuVendor struct {
	driver       string
	prefix       string // of its GPUs' CDI names
	capabilities []string
}

// gpuVendors returns the vendors that can serve a request, in docker's order. As in docker, capabilities only select the
// vendor of a request without a driver.
func gpuVendors(r container.DeviceRequest) []gpuVendor {
	all := []gpuVendor{
		{driverNVIDIA, "nvidia.com/gpu=", []string{"gpu", "nvidia", "compute", "compat32", "graphics", "utility", "video", "display"}},
		{driverAMD, "amd.com/gpu=", []string{"gpu", "amd"}},
	}
	return slices.DeleteFunc(all, func(v gpuVendor) bool {
		if r.Driver != "" {
			return r.Driver != v.driver
		}
		return !slices.ContainsFunc(r.Capabilities, func(set []string) bool { return containsAll(v.capabilities, set) })
	})
}

func containsAll(have, want []string) bool {
	return !slices.ContainsFunc(want, func(s string) bool { return !slices.Contains(have, s) })
}

// validateDeviceRequest rejects a request that no host could serve.
func validateDeviceRequest(r container.DeviceRequest) error {
	switch {
	case r.Count != 0 && len(r.DeviceIDs) > 0:
		return invalidf("cannot set both Count and DeviceIDs on device request")
	case len(r.Options) > 0:
		return invalidf("unexpected options in device request: no driver takes any, so leave them out")
	case r.Driver == DriverCDI:
		return validateCDIRequest(r)
	case len(gpuVendors(r)) == 0:
		return invalidf("could not select device driver %q with capabilities: %v: use the capability gpu, and the driver nvidia, amd or cdi",
			r.Driver, r.Capabilities)
	}

	for _, id := range r.DeviceIDs {
		if parser.ValidateDeviceName(id) != nil && !parser.IsQualifiedName(id) {
			return invalidf("invalid GPU %q: use its index, such as 0, or its UUID", id)
		}
	}
	return nil
}

func validateCDIRequest(r container.DeviceRequest) error {
	if r.Count != 0 {
		return invalidf("unexpected count in CDI device request: name the devices, such as nvidia.com/gpu=all")
	}
	for _, name := range r.DeviceIDs {
		if !parser.IsQualifiedName(name) {
			return invalidf("invalid device %q: use an absolute path, or a CDI name such as nvidia.com/gpu=0", name)
		}
	}
	return nil
}

// SelectDevices returns the available CDI devices that satisfy the requests, and the requests that stay unmet.
func SelectDevices(requests []container.DeviceRequest, available []string) (names []string, unmet []container.DeviceRequest) {
	for _, r := range requests {
		selected, ok := selectDevices(r, available)
		if !ok {
			unmet = append(unmet, r)
			continue
		}
		for _, name := range selected {
			if !slices.Contains(names, name) { // a device's hooks must not run twice
				names = append(names, name)
			}
		}
	}
	return names, unmet
}

func selectDevices(r container.DeviceRequest, available []string) (names []string, ok bool) {
	if r.Driver == DriverCDI {
		return r.DeviceIDs, containsAll(available, r.DeviceIDs)
	}
	if r.Count > len(available) { // this also bounds what cdiNames allocates
		return nil, false
	}

	for _, vendor := range gpuVendors(r) {
		names = vendor.cdiNames(r)
		if containsAll(available, names) {
			return names, true
		}
	}
	return nil, false
}

// cdiNames translates a request as docker does: a count stands for the GPUs with the lowest indexes.
func (v gpuVendor) cdiNames(r container.DeviceRequest) (names []string) {
	if r.Count < 0 { // --gpus all
		return []string{v.prefix + "all"}
	}
	for index := range r.Count {
		names = append(names, v.prefix+strconv.Itoa(index))
	}
	for _, id := range r.DeviceIDs {
		names = append(names, v.prefix+strings.TrimPrefix(id, v.prefix))
	}
	return names
}

// DescribeDevices says what requests ask for, such as "2 NVIDIA GPUs and the device vendor.com/fpga=0".
func DescribeDevices(requests []container.DeviceRequest) string {
	var parts []string
	for _, r := range requests {
		gpu := strings.TrimSpace(strings.ToUpper(r.Driver) + " GPU")
		switch {
		case r.Driver == DriverCDI:
			parts = append(parts, "the device "+strings.Join(r.DeviceIDs, ", "))
		case len(r.DeviceIDs) > 0:
			parts = append(parts, "the "+gpu+" "+strings.Join(r.DeviceIDs, ", "))
		case r.Count > 1:
			parts = append(parts, strconv.Itoa(r.Count)+" "+gpu+"s")
		case r.Driver != "":
			parts = append(parts, "an "+gpu)
		default:
			parts = append(parts, "a GPU")
		}
	}
	return strings.Join(parts, " and ")
}

// DeviceAdvice tells the operator how to make the requested device available on a host that has the hardware.
func DeviceAdvice(r container.DeviceRequest) string {
	driver := r.Driver
	if driver == DriverCDI && len(r.DeviceIDs) > 0 {
		driver, _, _ = strings.Cut(r.DeviceIDs[0], ".com/") // nvidia.com/gpu=0 gives nvidia
	}

	switch driver {
	case "":
		return "install the GPU's driver and NVIDIA's or AMD's Container Toolkit, which writes a CDI file"
	case driverNVIDIA:
		return "install NVIDIA's driver and Container Toolkit 1.18 or newer, which writes a CDI file"
	case driverAMD:
		return "install AMD's driver, and write a CDI file with AMD's Container Toolkit"
	}
	return "put the device's CDI file into /etc/cdi"
}

// ReplaceNVIDIARuntime turns the runtime nvidia, which only adds GPUs to runc, into a request for those GPUs. A container
// without requests of its own gets the GPUs in NVIDIA_VISIBLE_DEVICES, or all if that is not set.
func ReplaceNVIDIARuntime(c *container.Config, h *container.HostConfig) {
	if h.Runtime != driverNVIDIA {
		return
	}
	h.Runtime = ""
	if len(h.DeviceRequests) > 0 {
		return
	}

	visible := "all"
	for _, variable := range c.Env {
		if value, ok := strings.CutPrefix(variable, "NVIDIA_VISIBLE_DEVICES="); ok {
			visible = value
		}
	}

	switch visible {
	case "", "none", "void":
	case "all":
		h.DeviceRequests = []container.DeviceRequest{{Driver: driverNVIDIA, Count: -1}}
	default:
		ids := strings.Fields(strings.ReplaceAll(visible, ",", " "))
		h.DeviceRequests = []container.DeviceRequest{{Driver: driverNVIDIA, DeviceIDs: ids}}
	}
}

// DeviceAccess holds the variables and groups that CDI devices add to a container's main process. Execs and health
// checks need them too.
type DeviceAccess struct {
	Env    []string `json:"env,omitempty"`
	Groups []uint32 `json:"groups,omitempty"`
}
