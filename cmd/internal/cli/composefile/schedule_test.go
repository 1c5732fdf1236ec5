package composefile

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestSchedule(t *testing.T) {
	for _, keys := range []string{`x-schedule: "0 3 * * *"`, `deploy: {labels: {io.minictl.schedule: "0 3 * * *"}}`} {
		app := mustTranslate(t, web(keys).write(t), afar)
		s := serviceOf(t, app, "web").Spec
		if s.Labels[api.LabelSchedule] != "0 3 * * *" || s.Mode.ReplicatedJob == nil || s.UpdateConfig != nil || len(app.Notes) > 0 {
			t.Errorf("%s: %+v, %q", keys, s, app.Notes)
		}
	}

	for restart, want := range map[string]string{"unless-stopped": `"none"`, "on-failure": `"on-failure"`} {
		app := mustTranslate(t, web(`x-schedule: "@daily", restart: `+restart).write(t), afar)
		wantText(t, restart, at(serviceOf(t, app, "web"), "T.RestartPolicy.Condition"), want)
	}

	for keys, want := range map[string]string{
		`x-schedule: "0 3 * *"`:                   "invalid schedule",
		`x-schedule: ""`:                          "invalid schedule",
		`x-shedule: "@daily"`:                     api.ScheduleMisplaced,
		`deploy: {x-schedule: "@daily"}`:          api.ScheduleMisplaced,
		`labels: {io.minictl.schedule: "@daily"}`: api.ScheduleMisplaced,
		`x-schedule: "@daily"}` + "\n" + `  next: {image: nginx, depends_on: {web: {condition: service_completed_successfully}}`: "waits for this one",
	} {
		_, err := translate(t, Options{Dir: web(keys).write(t)}, afar)
		wantText(t, keys, err, want)
	}
}
