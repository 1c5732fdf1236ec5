package labelcheck

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// InExclusions returns a mistake for each path in api.LabelBackupExclude at which a service has no mount. The data that the user means
// would be copied. otherTargets are those that the spec does not show, such as the image's VOLUME.
func InExclusions(spec swarm.ServiceSpec, otherTargets []string) (mistakes Mistakes) {
	targets := slices.Clone(otherTargets)
	if container := spec.TaskTemplate.ContainerSpec; container != nil {
		for _, m := range container.Mounts {
			targets = append(targets, m.Target)
		}
	}

	for excluded := range strings.SplitSeq(spec.Labels[api.LabelBackupExclude], ",") {
		excluded = strings.TrimSpace(excluded)
		isMounted := slices.ContainsFunc(targets, func(target string) bool { return path.Join("/", target) == path.Clean(excluded) })
		if excluded != "" && !isMounted {
			text := fmt.Sprintf("label %s: nothing is mounted at %.80q: name a mount's path in the container, or mount a volume there",
				api.LabelBackupExclude, excluded)
			mistakes = append(mistakes, Mistake{Place: Service, Key: api.LabelBackupExclude, Value: excluded, Text: text})
		}
	}
	return mistakes
}
