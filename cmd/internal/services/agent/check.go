package agent

import (
	"strings"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/oci"
)

// Check returns the error with which every host would reject a task of this spec.
func Check(spec swarm.TaskSpec) error {
	req := Preview(spec)
	if strings.Contains(req.Hostname, "{{") {
		req.Hostname = "" // its length depends on the task
	}
	if req.HostConfig.LogConfig.Type == "" {
		req.HostConfig.LogConfig.Config = nil // they are for each host's default driver
	}
	if options := req.HostConfig.LogConfig.Config; options["mode"] == "" {
		delete(options, "max-buffer-size") // a host's default mode may allow it
	}

	if err := oci.ValidateCapabilities(req.HostConfig); err != nil {
		return err
	}
	return container.Validate(req.Config, req.HostConfig)
}

// Preview returns the container that a task of this spec becomes, before placeholders, ports and secrets are filled in.
func Preview(spec swarm.TaskSpec) mobycontainer.CreateRequest {
	return request(&object.Task{Spec: spec})
}
