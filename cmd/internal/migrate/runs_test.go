package migrate

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

func TestEndsGetCausesAndAttemptsAreCounted(t *testing.T) {
	const (
		at      = `"time":"2026-01-01T00:00:00Z"`
		once    = `"attempts":{"count":1,"recent":["2026-01-01T00:00:00Z"]}`
		limited = `"service":"s","slot":1,"version":2,"spec":{"RestartPolicy":{"MaxAttempts":1}}`
	)
	type record struct{ before, after string } // after is empty if nothing changes

	for name, records := range map[string]map[string]record{
		"exits": {"task-status/1": {
			`{"run":2,"exitCount":2,"exits":[{"code":1,"err":"task: non-zero exit (1)"},{"run":1}]}`,
			`{"run":2,"exitCount":2,"attempts":{"count":2},` +
				`"exits":[{"code":1,"cause":"crashed"},{"run":1,"cause":"completed"}]}`,
		}},
		"a reboot has reset the count": {
			"task/1": {`{"id":"1","run":3}`, ""},
			"task-status/1": {
				`{"container":"c","run":4,"exitCount":3}`, `{"container":"c","run":4,"exitCount":3,"attempts":{"count":1}}`,
			},
		},
		"an earlier run of a job": {
			"task/1":        {`{"id":"1","iteration":{"Index":1},"created":"2025-01-01T00:00:00Z",` + limited + `}`, ""},
			"task-status/1": {`{"state":"complete","cause":"completed",` + at + `}`, ""},
			"task/2":        {`{"id":"2","iteration":{"Index":2},"created":"2026-01-01T00:00:00Z",` + limited + `}`, ""},
		},
		"stopped by a user": {"task-status/1": {`{"stoppedByUser":true}`, `{"cause":"stopped-by-user"}`}},
		"paused":            {"task-status/1": {`{"down":"its container is paused"}`, `{"down":"its container is paused","paused":true}`}},
		"stopped while unhealthy": {"task-status/1": {
			`{"state":"shutdown","err":"its health check fails",` + at + `}`,
			`{"state":"shutdown","err":"its health check fails","cause":"shutdown","unhealthySince":"2026-01-01T00:00:00Z",` + at + `}`,
		}},
		"a host has used up the attempts": {
			"task/1":        {`{"id":"1","lasting":true,` + limited + `}`, `{"id":"1","lasting":true,` + limited + `,` + once + `}`},
			"task-status/1": {`{"run":1,"exitCount":2,"exhausted":true,` + at + `}`, `{"run":1,"exitCount":2,` + at + `,` + once + `}`},
		},
		"the leader has used up the attempts": {
			"task/1":        {`{"id":"1","created":"2025-01-01T00:00:00Z",` + limited + `}`, ""},
			"task-status/1": {`{"state":"failed","cause":"crashed",` + at + `}`, ""},
			"task/2": {
				`{"id":"2","created":"2026-01-01T00:00:00Z",` + limited + `}`,
				`{"id":"2","created":"2026-01-01T00:00:00Z",` + limited + `,` + once + `}`,
			},
			"task-status/2": {`{"state":"failed","cause":"crashed",` + at + `}`, ""},
		},
		"it runs again after a reboot": {
			"task/1": {`{"id":"1","run":1,"revivedAfter":"its host went down"}`, `{"id":"1","run":1,"restartCause":"host-down"}`},
		},
		"it runs again after a failed start": {
			"task/1": {`{"id":"1","run":1,"revivedAfter":"no program"}`, `{"id":"1","run":1,"restartCause":"start-failed"}`},
			"task-status/1": {
				`{"exits":[{"code":127,"err":"no program"}]}`, `{"exits":[{"code":127,"err":"no program","cause":"start-failed"}]}`,
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			before, want := map[string]string{}, map[string]string{}
			for key, r := range records {
				before[key], want[key] = r.before, cmp.Or(r.after, r.before)
			}
			got, _ := migrateRecords(t, addCausesAndAttempts, before)
			wantTrees(t, got, want)
		})
	}
}

func TestContainersWithoutKeptAddressesAreAnnounced(t *testing.T) {
	const (
		deployed = `"desired":"running","spec":{"ContainerSpec":{"Labels":{"io.minictl.own-names":"true"}}},"volumes":{"data":"v"}`
		attached = `{"networks":[{"network":"n"}]}`
	)
	stored := map[string]string{
		"task/1": `{"id":"1","name":"db",` + deployed + `}`, "task-status/1": attached,
		"task/2": `{"id":"2","name":"cache","lasting":true,` + deployed + `}`, "task-status/2": attached,
	}

	got, plan := migrateRecords(t, addCausesAndAttempts, stored)
	wantTrees(t, got, stored)
	if !strings.Contains(fmt.Sprint(plan), "The containers of db may get other addresses") {
		t.Errorf("the plan is %q", plan)
	}
}
