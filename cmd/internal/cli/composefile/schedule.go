package composefile

import (
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/xkeys"
	"github.com/minictl/minictl/cmd/internal/pkg/cron"
	"github.com/minictl/minictl/cmd/internal/pkg/typo"
)

// setSchedule translates x-schedule, and reports whether the service has a schedule.
func (tr *lifecycleTranslator) setSchedule() bool {
	key := "deploy.labels"
	if value, has := tr.given.Extensions[api.KeySchedule]; has {
		key, tr.spec.Labels[api.LabelSchedule] = api.KeySchedule, cron.DaysToHours(fmt.Sprint(value))
	}

	text, has := tr.spec.Labels[api.LabelSchedule]
	if !has {
		tr.refuseStraySchedule()
		return false
	}

	if _, err := cron.Parse(text); err != nil {
		tr.report.refuse(key, "%v", err)
	}
	if tr.awaited() {
		tr.report.refuse(key, "another service waits for this one to complete, but a deploy does not run a scheduled job: "+
			"remove that depends_on, or give the schedule to a second service")
	}
	return true
}

// refuseStraySchedule refuses what was meant as a schedule. Without one, the service would run at once.
func (tr *lifecycleTranslator) refuseStraySchedule() {
	for key := range sorted(tr.given.Extensions) {
		if resemblesSchedule(key) {
			tr.report.refuse(key, api.ScheduleMisplaced)
		}
	}

	for key := range sorted(value(tr.given.Deploy).Extensions) {
		if resemblesSchedule(key) {
			tr.report.refuse("deploy."+key, api.ScheduleMisplaced)
		}
	}
}

func resemblesSchedule(key string) bool {
	return key == api.KeySchedule || typo.Nearest(key, []string{api.KeySchedule}) != "" || xkeys.Meant(key) == api.KeySchedule
}

// setTimeout translates x-timeout. A stray one gets only a note, because a file may use that name for its own purpose.
func (tr *lifecycleTranslator) setTimeout() {
	timeout, isSet := tr.given.Extensions[api.KeyTimeout]
	switch {
	case isSet && isJob(tr.spec):
		tr.spec.Labels[api.LabelTimeout] = fmt.Sprint(timeout)
		if _, err := api.JobTimeout(tr.spec.Labels); err != nil {
			tr.report.refuse(api.KeyTimeout, "%v", err)
		}
	case isSet:
		tr.report.note("%s of %s is ignored: only a job has a timeout", api.KeyTimeout, tr.given.Name)
	case isJob(tr.spec) && (hasKeyLike(tr.given.Extensions, api.KeyTimeout) || hasKeyLike(value(tr.given.Deploy).Extensions, api.KeyTimeout)):
		tr.report.note("%s has no timeout: write %s directly below the service, beside its image", tr.given.Name, api.KeyTimeout)
	}
}
