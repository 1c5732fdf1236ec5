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
		`deploy: {x-cron: "@daily"}`:              api.ScheduleMisplaced,
		`x-cron: "@daily"`:                        api.ScheduleMisplaced,
		`labels: {io.minictl.shedule: "@daily"}`:  "services.web.labels: unknown label",
		`labels: {io.minictl.schedule: "@daily"}`: "belongs on a service",
		`x-schedule: "@daily"}` + "\n" + `  next: {image: nginx, depends_on: {web: {condition: service_completed_successfully}}`: "waits for this one",
	} {
		_, err := translate(t, Options{Dir: web(keys).write(t)}, afar)
		wantText(t, keys, err, want)
	}
}

func TestTimeout(t *testing.T) {
	const job = `x-schedule: "@daily", `
	app := mustTranslate(t, web(job+"x-timeout: 1h").write(t), afar)
	wantText(t, "the label", serviceOf(t, app, "web").Spec.Labels[api.LabelTimeout], "1h")

	_, err := translate(t, Options{Dir: web(job + "x-timeout: 3600").write(t)}, afar)
	wantText(t, "a bare number", err, "x-timeout", "such as 90s")

	for keys, want := range map[string]string{
		"x-timeout: 1h":                 "only a job has a timeout",
		job + "x-timout: 1h":            "web has no timeout",
		job + "deploy: {x-timeout: 1h}": "web has no timeout",
	} {
		wantText(t, keys, mustTranslate(t, web(keys).write(t), afar).Notes, want)
	}
}
