package supervisor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
)

func TestNext(t *testing.T) {
	t.Parallel()

	now, old := edition{"new", "net"}, edition{"old", "net"}
	const running, exited = container.StateRunning, container.StateExited
	serving := instance{id: "serving", edition: now, state: running, listens: true}
	outdated := instance{id: "outdated", edition: old, state: running, listens: true}
	crashed := instance{id: "crashed", edition: now, state: exited, listens: true}

	for _, c := range []struct {
		what string
		want *edition
		all  []instance
		plan string
	}{
		{"no route", nil, nil, ""},
		{"the first route", &now, nil, "start"},
		{"all is well", &now, []instance{serving}, ""},
		{"the last route", nil, []instance{serving, crashed}, "retire serving, remove crashed"},
		{"an upgrade", &now, []instance{outdated}, "start, retire outdated"},
		{"an upgrade that was interrupted", &now, []instance{outdated, serving}, "retire outdated"},
		{"another network", &edition{"new", "other"}, []instance{serving}, "start, retire serving"},
		{"a crash or a reboot", &now, []instance{crashed}, "start crashed"},
		{"a reboot with another program", &old, []instance{crashed}, "start, remove crashed"},
		{"a retired one has ended", &now, []instance{crashed, serving}, "remove crashed"},
		{"one retires", &now, []instance{{id: "a", edition: now, state: running}}, "start"},
		{"docker stop has begun", &now, []instance{{id: "a", edition: now, state: running, listens: true, stopped: true}}, "start, retire a"},
		{"docker rm is not undone", &now, []instance{{id: "a", edition: now, state: exited, stopped: true}}, "start, remove a"},
		{"docker restart", &now, []instance{{id: "a", edition: now, state: exited, stopped: true, restarting: true}}, "start"},
		{"docker pause", &now, []instance{{id: "a", edition: now, state: container.StatePaused, listens: true}}, "kill a, start"},
		{"it hangs", &now, []instance{{id: "a", edition: now, state: running, listens: true, lost: true}}, "kill a, start"},
		{"it was never started", &now, []instance{{id: "a", edition: now, state: container.StateCreated}}, "start, remove a"},
	} {
		if got := describe(next(c.want, c.all)); got != c.plan {
			t.Errorf("%s: %q, want %q", c.what, got, c.plan)
		}
	}
}

func describe(p plan) string {
	var steps []string
	add := func(verb string, all []instance) {
		for _, in := range all {
			steps = append(steps, fmt.Sprint(verb, " ", in.id))
		}
	}

	add("kill", p.kill)
	if p.revive != nil {
		add("start", []instance{*p.revive})
	} else if p.start {
		steps = append(steps, "start")
	}
	add("retire", p.retire)
	add("remove", p.remove)
	return strings.Join(steps, ", ")
}
