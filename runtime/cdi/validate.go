package cdi

import (
	"errors"
	"slices"

	cdispec "tags.cncf.io/container-device-interface/specs-go"
)

// listValidator rejects a file with an empty entry in one of its lists, on which the library would panic.
type listValidator struct{}

func (listValidator) Validate(spec *cdispec.Spec) error {
	edits := []cdispec.ContainerEdits{spec.ContainerEdits}
	for _, device := range spec.Devices {
		edits = append(edits, device.ContainerEdits)
	}

	for _, e := range edits {
		switch {
		case slices.Contains(e.DeviceNodes, nil):
			return errors.New("deviceNodes has an empty entry")
		case slices.Contains(e.NetDevices, nil):
			return errors.New("netDevices has an empty entry")
		case slices.Contains(e.Hooks, nil):
			return errors.New("hooks has an empty entry")
		case slices.Contains(e.Mounts, nil):
			return errors.New("mounts has an empty entry")
		}
	}
	return nil
}
