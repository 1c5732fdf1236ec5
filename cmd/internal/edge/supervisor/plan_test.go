package supervisor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
)

func TestPlanContainers(t *testing.T) {
	t.Parallel()

	now, old := proxyVersion{"new", "net"}, proxyVersion{"old", "net"}
	const running, exited = container.StateRunning, container.StateExited
	serving := proxyContainer{id: "serving", version: now, state: running, listening: true}
	outdated := proxyContainer{id: "outdated", version: old, state: running, listening: true}
	crashed := proxyContainer{id: "crashed", version: now, state: exited, listening: true}

	for _, c := range []struct {
		what string
		want *proxyVersion
		all  []proxyContainer
		plan string
	}{
		{"no route", nil, nil, ""},
		{"the first route", &now, nil, "start"},
		{"all is well", &now, []proxyContainer{serving}, ""},
		{"the last route", nil, []proxyContainer{serving, crashed}, "retire serving, remove crashed"},
		{"an upgrade", &now, []proxyContainer{outdated}, "start, retire outdated"},
		{"an upgrade that was interrupted", &now, []proxyContainer{outdated, serving}, "retire outdated"},
		{"another network", &proxyVersion{"new", "other"}, []proxyContainer{serving}, "start, retire serving"},
		{"a crash or a reboot", &now, []proxyContainer{crashed}, "start crashed"},
		{"a reboot with another program", &old, []proxyContainer{crashed}, "start, remove crashed"},
		{"a retired one has ended", &now, []proxyContainer{crashed, serving}, "remove crashed"},
		{"one retires", &now, []proxyContainer{{id: "a", version: now, state: running}}, "start"},
		{
			"docker stop has begun", &now,
			[]proxyContainer{{id: "a", version: now, state: running, listening: true, stopped: true}}, "start, retire a",
		},
		{"docker rm is not undone", &now, []proxyContainer{{id: "a", version: now, state: exited, stopped: true}}, "start, remove a"},
		{"docker restart", &now, []proxyContainer{{id: "a", version: now, state: exited, stopped: true, restarting: true}}, "start"},
		{"docker pause", &now, []proxyContainer{{id: "a", version: now, state: container.StatePaused, listening: true}}, "kill a, start"},
		{"it hangs", &now, []proxyContainer{{id: "a", version: now, state: running, listening: true, defunct: true}}, "kill a, start"},
		{"it was never started", &now, []proxyContainer{{id: "a", version: now, state: container.StateCreated}}, "start, remove a"},
	} {
		if got := describe(planContainers(c.want, c.all)); got != c.plan {
			t.Errorf("%s: %q, want %q", c.what, got, c.plan)
		}
	}
}

func describe(p plan) string {
	var steps []string
	add := func(verb string, all []proxyContainer) {
		for _, in := range all {
			steps = append(steps, fmt.Sprint(verb, " ", in.id))
		}
	}

	add("kill", p.kill)
	if p.reuse != nil {
		add("start", []proxyContainer{*p.reuse})
	} else if p.start {
		steps = append(steps, "start")
	}
	add("retire", p.retire)
	add("remove", p.remove)
	return strings.Join(steps, ", ")
}
