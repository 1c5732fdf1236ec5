package doctor

import (
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// MetadataRefusal names who was refused at the cloud's metadata service. It is empty for a container that has ended, or a build.
type MetadataRefusal struct {
	Container string `json:"container,omitempty"`
	Service   string `json:"service,omitempty"` // if the container is a replica
}

// metadataRefused explains h.MetadataRefusals. It has no cure, because many programs only try whether they run in a cloud.
func (h Host) metadataRefused() api.Finding {
	var names []string
	for _, r := range h.MetadataRefusals {
		switch {
		case r.Service != "":
			names = append(names, "the service "+r.Service)
		case r.Container != "":
			names = append(names, "the container "+r.Container)
		default:
			names = append(names, "a build or a container that has ended")
		}
	}

	return problem.MetadataRefused.New(h.Name, api.Finding{
		Cause: fmt.Sprintf("%s has refused connections to the cloud's metadata service, from %s.", h.Name, list(sorted(names))),
		Advice: fmt.Sprintf("If a container needs the machine's credentials, give it the label %s=true: under `labels` in a compose file, "+
			"with `run --label`, or with `service update --container-label-add`. A build needs `--network host`.", api.LabelCloudMetadata),
	})
}
