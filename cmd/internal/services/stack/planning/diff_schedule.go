package planning

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// diffSchedule describes how a job's schedule changes, in at most one line.
func diffSchedule(oldSpec, newSpec swarm.ServiceSpec) []string {
	oldSchedule := oldSpec.Labels[api.LabelSchedule]
	newSchedule := newSpec.Labels[api.LabelSchedule]
	switch {
	case oldSchedule == newSchedule:
		return nil
	case oldSchedule == "":
		return []string{"+ schedule " + newSchedule}
	case newSchedule == "":
		return []string{"- schedule " + oldSchedule}
	}
	return []string{"~ schedule: " + oldSchedule + " → " + newSchedule}
}
