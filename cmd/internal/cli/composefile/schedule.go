package composefile

import (
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/cron"
	"github.com/minictl/minictl/cmd/internal/pkg/typo"
)

// setSchedule translates x-schedule, and reports whether the service has a schedule.
func (s *service) setSchedule() bool {
	key := "deploy.labels"
	if value, has := s.Extensions[api.KeySchedule]; has {
		key, s.spec.Labels[api.LabelSchedule] = api.KeySchedule, cron.DaysToHours(fmt.Sprint(value))
	}

	text, has := s.spec.Labels[api.LabelSchedule]
	if !has {
		s.refuseStraySchedule()
		return false
	}

	if _, err := cron.Parse(text); err != nil {
		s.refuse(key, "%v", err)
	}
	if s.awaited() {
		s.refuse(key, "another service waits for this one to complete, but a deploy does not run a scheduled job: "+
			"remove that depends_on, or give the schedule to a second service")
	}
	return true
}

// refuseStraySchedule refuses what was meant as a schedule. Without one, the service would run at once.
func (s *service) refuseStraySchedule() {
	for key := range sorted(s.Extensions) {
		if typo.Nearest(key, []string{api.KeySchedule}) != "" {
			s.refuse(key, api.ScheduleMisplaced)
		}
	}

	if _, has := s.deploy().Extensions[api.KeySchedule]; has {
		s.refuse("deploy."+api.KeySchedule, api.ScheduleMisplaced)
	}
	if _, has := s.Labels[api.LabelSchedule]; has {
		s.refuse("labels", api.ScheduleMisplaced)
	}
}

// setTimeout translates x-timeout. A stray one gets only a note, because a file may use that name for its own purpose.
func (s *service) setTimeout() {
	value, isSet := s.Extensions[api.KeyTimeout]
	switch {
	case isSet && s.job():
		s.spec.Labels[api.LabelTimeout] = fmt.Sprint(value)
		if _, err := api.JobTimeout(s.spec.Labels); err != nil {
			s.refuse(api.KeyTimeout, "%v", err)
		}
	case isSet:
		s.note("%s of %s is ignored: only a job has a timeout", api.KeyTimeout, s.Name)
	case s.job() && (hasKeyLike(s.Extensions, api.KeyTimeout) || hasKeyLike(s.deploy().Extensions, api.KeyTimeout)):
		s.note("%s has no timeout: write %s directly below the service, beside its image", s.Name, api.KeyTimeout)
	}
}
