package composefile

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestPreStartHooksRunInTurn(t *testing.T) {
	app := mustTranslate(t, files{"conf": "a", "Dockerfile": "FROM a", "compose.yaml": `
services:
  db: {image: db}
  web:
    build: .
    hostname: www
    environment: {A: web, B: web}
    labels: {traefik.enable: "true"}
    networks: {default: {aliases: [site]}}
    volumes: ["data:/data"]
    depends_on: [db]
    pre_start:
      - {command: migrate, environment: {B: hook}}
      - {image: tool, volumes: ["./conf:/conf:ro"]}
volumes: {data: {}}`}.write(t), afar)

	first, second := serviceOf(t, app, "web-pre-start-1"), serviceOf(t, app, "web-pre-start-2")
	wantText(t, "the first", string(marshal(first)), `"Image":"shop-web"`, "A=web", "B=hook", "shop_data", "shop_db", "ReplicatedJob")
	wantText(t, "the second", string(marshal(second)), `"Image":"tool"`, `"Name":"/conf"`, "shop_web-pre-start-1")
	wantText(t, "web", string(marshal(serviceOf(t, app, "web"))), "shop_web-pre-start-2", "traefik", `"site"`)
	if taken := regexp.MustCompile(`www|traefik|"site"`).Find(marshal(first)); taken != nil {
		t.Errorf("the hook has its service's %s", taken)
	}
}

func TestTopLevelJobs(t *testing.T) {
	for keys, want := range map[string]string{
		"triggers: {manual: true}": `"TotalCompletions":0`,
		"triggers: {schedule: [{cron: '0 3 * * *', timezone: Europe/Paris}]}": "CRON_TZ=Europe/Paris 0 3 * * *",
		"triggers: {schedule: ['@daily']}":                                    api.ConcurrencyForbid,
		"triggers: {schedule: ['@daily', '@weekly']}":                         "jobs.a.triggers: a job has one schedule",
		"triggers: {schedule: [often]}":                                       "jobs.a.triggers: invalid schedule",
	} {
		app, err := translate(t, Options{Dir: files{"compose.yaml": "jobs: {a: {image: a, " + keys + "}}"}.write(t)}, afar)
		wantText(t, keys, fmt.Sprint(err, string(marshal(value(app).Services))), want)
	}
}
