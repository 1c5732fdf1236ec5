package agent

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	runtime "github.com/minictl/minictl/runtime/container"
)

// edge is the one container's place on the edge network.
type edge struct {
	on      runtime.Edge
	full    error // of connecting
	target  bool  // of the proxies
	open    []netip.AddrPort
	answer  api.ProbeResult
	pending int      // requests
	silent  []string // hosts that confirm no withdrawal
}

func (h *host) SetEdge(_ context.Context, _ string, e runtime.Edge) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.full == nil && !h.on.Equal(e) {
		h.on = e
		h.did("edge %v", e.Ports)
	}
	return h.full
}

func (h *host) EdgeAddress(string) netip.Addr {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.on.Network == "" {
		return netip.Addr{}
	}
	return netip.MustParseAddr("10.9.0.2")
}

func (h *host) listening(int) ([]netip.AddrPort, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.open, nil
}

func (h *host) inFlight(int, netip.Addr) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.pending, nil
}

func (r *rig) with(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
}

func (r *rig) listen(addrs ...string) {
	r.with(func() {
		r.open = nil
		for _, a := range addrs {
			r.open = append(r.open, netip.MustParseAddrPort(a))
		}
	})
}

// routed writes the task with a route to each port. As in a compose file, it serves its peers before it is ready.
func (r *rig) routed(desired swarm.TaskState, ports ...uint16) {
	r.t.Helper()
	t := object.Task{ID: "t", Service: "s", Name: "web", Node: "host1", Slot: 1, Desired: desired}
	t.Spec.ContainerSpec = &swarm.ContainerSpec{Image: "web:1", Labels: map[string]string{api.LabelOwnNames: "true"}}
	t.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	if len(ports) > 0 {
		t.Routed = object.Routed{Network: "edge", Ports: map[string]uint16{}}
	}
	for i, port := range ports {
		t.Routed.Ports[strings.Repeat("w", i+1)] = port
	}
	r.put(object.KeyTask+"t", t)
}

// shows checks the task's state, a part of its error or that it has none, and whether proxies send it requests.
func (r *rig) shows(state swarm.TaskState, why string, target bool) {
	r.t.Helper()
	synctest.Wait()
	tasks, err := object.Tasks(r.t.Context(), r.store, false)
	if err != nil {
		r.t.Fatal(err)
	}

	st := tasks[slices.IndexFunc(tasks, func(t *object.Task) bool { return t.ID == "t" })].Status
	r.with(func() {
		if st.State != state || !strings.Contains(st.Err, why) || why == "" && st.Err != "" || r.target != target {
			r.t.Errorf("%s, %q, target %v; want %s, %q, target %v", st.State, st.Err, r.target, state, why, target)
		}
	})
}

func (r *rig) count(deed string) (n int) {
	r.with(func() { n = strings.Count(strings.Join(r.deeds, "\n"), deed) })
	return n
}

func TestReadyOnceTheRoutedPortListens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.routed(swarm.TaskStateRunning, 8000)
		r.with(func() {
			if at := slices.Index(r.deeds, "edge [8000]"); at < 0 || at > slices.Index(r.deeds, "start "+it) {
				t.Errorf("not connected before the start: %v", r.deeds)
			}
			r.containers[it].State.Health = &container.Health{Status: container.Healthy}
		})
		r.shows(swarm.TaskStateStarting, "", false)

		r.listen("127.0.0.1:8000")
		r.pass(quietStart + time.Second)
		r.shows(swarm.TaskStateStarting, "open only on 127.0.0.1", false)

		r.listen("[::]:8000")
		r.pass(time.Second)
		r.shows(swarm.TaskStateRunning, "", true)
	})
}

func TestRoutedPortNeverListens(t *testing.T) {
	const wrong = "nothing listens on the routed port 8000, but on 80"

	for name, c := range map[string]struct {
		open  []string
		ports []uint16
		then  func(*rig)
	}{
		"it is corrected": {[]string{"0.0.0.0:80"}, []uint16{8000}, func(r *rig) {
			r.shows(swarm.TaskStateStarting, wrong, false)
			r.routed(swarm.TaskStateRunning, 80)
			r.shows(swarm.TaskStateRunning, "", true)
		}},
		"it is not": {[]string{"0.0.0.0:80"}, []uint16{8000}, func(r *rig) {
			r.pass(firstPort) // the other port may be an sshd's, which starts beside the application
			r.shows(swarm.TaskStateStarting, wrong, false)
			r.pass(slowStart)
			r.shows(swarm.TaskStateFailed, wrong, false)
		}},
		"another route is right": {[]string{"0.0.0.0:80"}, []uint16{80, 8000}, func(r *rig) {
			r.pass(firstPort)
			r.shows(swarm.TaskStateRunning, "routed port 8000", true)
		}},
		"the program is slow": {nil, []uint16{8000}, func(r *rig) {
			r.pass(firstPort)
			r.shows(swarm.TaskStateStarting, "routed port 8000", false)
			r.pass(slowStart)
			r.shows(swarm.TaskStateFailed, "--update-monitor", false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.listen(c.open...)
				r.routed(swarm.TaskStateRunning, c.ports...)
				r.pass(quietStart + time.Second)
				c.then(r)
			})
		})
	}
}

func TestRoutesChangeWhileItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.listen("0.0.0.0:80")
		r.routed(swarm.TaskStateRunning)
		r.shows(swarm.TaskStateRunning, "", false)

		r.with(func() { r.full = errors.New("no address is free") })
		r.routed(swarm.TaskStateRunning, 81)
		r.shows(swarm.TaskStateRunning, "no address is free", false)

		r.with(func() { r.full = nil })
		r.pass(compareEvery)
		r.shows(swarm.TaskStateRunning, "routed port 81", true)

		r.routed(swarm.TaskStateRunning, 80)
		r.shows(swarm.TaskStateRunning, "", true)

		r.end() // the last route goes while the daemon is down
		r.with(func() { r.pending = 1 })
		r.routed(swarm.TaskStateRunning)
		r.begin()
		r.pass(time.Second)
		if r.shows(swarm.TaskStateRunning, "", false); !r.EdgeAddress(it).IsValid() {
			t.Error("disconnected under a request")
		}

		r.with(func() { r.pending = 0 })
		if r.pass(time.Second); r.EdgeAddress(it).IsValid() || r.count("start ") != 1 || r.count("stop ") != 0 {
			t.Errorf("still connected, or restarted: %v", r.deeds)
		}
	})
}

// The only replica is stopped for a successor, and its service is gone too: neither cuts a request short.
func TestRequestsGetTheGracePeriod(t *testing.T) {
	grace := (&object.Task{}).Grace()

	for _, takes := range []time.Duration{grace / 2, 2 * grace} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.listen("0.0.0.0:80")
			r.routed(swarm.TaskStateRunning, 80)
			r.with(func() { r.pending = 1 })
			r.put(object.KeyTask+"next", object.Task{ID: "next", Name: "web", Node: "host2", Desired: swarm.TaskStateReady})
			r.routed(swarm.TaskStateShutdown, 80)

			r.pass(min(takes, grace) - time.Millisecond)
			r.shows(swarm.TaskStateRunning, "", false)
			if takes < grace {
				r.with(func() { r.pending = 0 })
			}
			r.pass(2 * drainPause)
			r.shows(swarm.TaskStateShutdown, "", false)
		})
	}
}

func TestWaitsForTheDaemonOfAProxy(t *testing.T) {
	for _, away := range []time.Duration{daemonRestart / 2, 2 * daemonRestart} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.listen("0.0.0.0:80")
			r.routed(swarm.TaskStateRunning, 80)
			r.put(object.KeyTask+"next", object.Task{ID: "next", Name: "web", Node: "host2", Desired: swarm.TaskStateRunning})
			r.put(object.KeyStatus+"next", object.Status{Node: "host2", State: swarm.TaskStateRunning})
			r.with(func() { r.silent = []string{"host3"} })
			r.routed(swarm.TaskStateShutdown, 80)

			r.pass(min(away, daemonRestart) - time.Millisecond)
			r.shows(swarm.TaskStateRunning, "", false)
			if away < daemonRestart {
				r.with(func() { r.silent = nil })
			}
			r.pass(time.Second)
			r.shows(swarm.TaskStateShutdown, "", false)
		})
	}
}

func TestWaitsForASilentHostOnce(t *testing.T) {
	a := &Agent{}
	a.giveUpOn([]string{"host3"})

	got := []bool{a.gaveUpOn([]string{"host3"}), a.gaveUpOn([]string{"host2", "host3"}), a.gaveUpOn(nil), a.gaveUpOn([]string{"host3"})}
	if want := []bool{true, false, true, false}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
