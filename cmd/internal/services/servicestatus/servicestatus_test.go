package servicestatus

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/object/objecttest"
)

// facts returns a cluster whose hosts are named after their state.
func facts() Facts {
	f := Facts{
		Now: time.Unix(1e6, 0), Self: "self", Nodes: map[string]object.Node{}, Routed: map[Container]bool{}, Networks: map[string]bool{"n": true},
	}
	add := func(name string, state swarm.NodeState, availability swarm.NodeAvailability) {
		n := swarm.Node{ID: name}
		n.Description.Hostname, n.Status.State, n.Spec.Availability = name, state, availability
		f.Nodes[name] = object.NodeOf(n)
	}

	add("self", "ready", "active")
	add("up", "ready", "active")
	add("dead", "down", "active")
	add("upgrading", "unknown", "active")
	add("drained", "ready", "drain")
	add("paused", "ready", "pause")
	return f
}

// parse reads tasks, oldest first and separated by commas. Each is: slot, host, desired state, state, and any traits.
func parse(f Facts, text string) (tasks []*object.Task) {
	for i, line := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' }) {
		w, id := strings.Fields(line), strconv.Itoa(i)
		t := &object.Task{ID: id, Created: time.Unix(int64(i), 0), Node: strings.Trim(w[1], "-"), Desired: swarm.TaskState(w[2])}
		t.Slot, _ = strconv.Atoi(w[0])
		t.Status = object.Status{State: swarm.TaskState(w[3]), Container: id, Time: f.Now}

		for _, trait := range w[4:] {
			switch trait {
			case "routed":
				f.Routed[containerOf(t)] = true
			case "overlay":
				t.Status.Networks = []object.Attached{{Network: "n", Addresses: []string{"10.0.0.2/24"}}}
			case "unhealthy":
				t.Status.Down = trait
			case "full":
				t.Waiting, t.WaitsFor = trait, object.WaitHost
			case "deadlock": // a reason that merely contains the host's name
				t.Waiting, t.WaitsFor = "a "+trait, object.WaitHost
			case "data":
				t.Waiting, t.WaitsFor = "its volume is away", object.WaitData
			case "yesterday":
				t.Status.Time = f.Now.AddDate(0, 0, -1)
			case "deploy":
				t.DuringDeploy = true
			case "kill":
				t.Status.OOM.Times = append(t.Status.OOM.Times, f.Now)
			case "updated":
				t.Version++
			case "once":
				t.Spec.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelMayComplete: "true"}}
				t.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
			case "job":
				t.Iteration = &swarm.Version{}
			default:
				t.Status.Err = trait
			}
		}
		t.Status = objecttest.WithEnd(t.Status)
		tasks = append(tasks, t)
	}
	return tasks
}

// check compares a service's count, and the reasons of its replicas, with want.
func check(t *testing.T, f Facts, spec swarm.ServiceSpec, tasks, want string) {
	t.Helper()
	c := f.Services([]*object.Service{{Spec: spec}}, parse(f, tasks))[0]

	got := []string{fmt.Sprintf("%d/%d", c.Serving+c.Completed, c.Wanted)}
	for _, r := range c.Replicas {
		if r.CrashLooping {
			r.State = "looping"
		}
		if r.Reason != "" {
			got = append(got, fmt.Sprintf("%s: %s", r.State, r.Reason))
		}
	}

	if got := strings.Join(got, ", "); got != want {
		t.Errorf("%s\n got %s\nwant %s", tasks, got, want)
	}
}

func twoReplicas() swarm.ServiceSpec {
	return swarm.ServiceSpec{Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(2))}}}
}

func TestReplicated(t *testing.T) {
	crashes := strings.Repeat("1 up shutdown failed oom,", 3)
	for _, tt := range [][2]string{
		{"", "0/2"},
		{"1 self running running routed, 2 up running running", "2/2"},
		{"1 up running running, 1 self running running routed", "1/2"},
		{"1 up shutdown running, 2 up remove running", "0/2"},
		{"1 up running running unhealthy", "0/2, down: unhealthy"},
		{"1 up running starting unhealthy", "0/2, starting: unhealthy"},
		{"1 up running starting routed", "0/2, starting: its container has started, but is not ready yet"},

		{"1 dead running running", "0/2, down: host dead is down"},
		{"1 removed running running", "0/2, down: host removed is down"},
		{"1 dead running running, 1 up running preparing", "0/2, starting: host dead is down"},
		{"1 dead running running, 1 - running pending full", "0/2, waiting: host dead is down; full"},
		{"1 dead running running, 1 - running pending deadlock", "0/2, waiting: host dead is down; a deadlock"},
		{"1 dead running running, 1 - running pending data", "0/2, waiting: its volume is away"},

		{"1 upgrading running running overlay routed, 2 upgrading shutdown running", "2/2"},
		{"1 upgrading running running overlay", "0/2, down: its container on upgrading has stopped serving"},
		{"1 upgrading running assigned", "0/2, waiting: the daemon on upgrading is down"},

		{"1 up shutdown shutdown reboot, 1 up running preparing", "0/2, starting: reboot"},
		{"1 up shutdown complete", "0/2, stopped: its program exited with code 0"},
		{"1 up running running, 1 up shutdown rejected image", "1/2, serving: image"},
		{crashes + "1 up ready ready", "0/2, looping: oom"},
		{crashes + "1 up running starting port", "0/2, looping: oom"},
		{crashes + "1 up running running unhealthy", "0/2, looping: oom"},
		{crashes + "1 up running failed oom", "0/2, looping: oom"},
		{crashes + "1 dead running running", "0/2, down: host dead is down"},
		{crashes + "1 up running running deploy", "1/2"},
		{"1 up running running kill kill", "1/2"},
		{"1 up shutdown failed kill, 1 up running running kill kill", "1/2, serving: the kernel has killed some of its processes"},
		{crashes + "1 up running running", "1/2, looping: oom"},
		{crashes + "1 up running running updated", "1/2"},
		{crashes + "1 up shutdown shutdown, 1 up ready ready", "0/2"},
		{strings.ReplaceAll(crashes, "oom", "oom yesterday") + "1 up running running", "1/2"},
	} {
		check(t, facts(), twoReplicas(), tt[0], tt[1])
	}
}

// Without a leader the stored statuses stand still, and the routes decide.
func TestLeaderless(t *testing.T) {
	for _, tt := range [][2]string{
		{"1 self running running", "0/2, down: its container on self has stopped serving"},
		{"1 up running running overlay", "0/2, down: its container on up has stopped serving"},
		{"1 self running starting routed, 2 up running running unhealthy routed", "2/2"},
		{"1 dead running running", "0/2, down: host dead cannot be reached from self"},
	} {
		f := facts()
		f.Leaderless = true
		check(t, f, twoReplicas(), tt[0], tt[1])
	}
}

func TestGlobal(t *testing.T) {
	for _, tt := range []struct{ hostname, tasks, want string }{
		{"!=upgrading", "0 up running running", "1/3, down: host dead is down"},
		{"==up", "0 up shutdown failed oom, 0 up ready ready", "0/1, failing: oom"},
		{"==dead", "0 dead running running", "0/1, down: host dead is down"},
		{"==drained", "0 drained shutdown shutdown", "0/0"},
		{"==paused", "0 paused running running", "1/1"},
		{"==paused", "0 paused shutdown failed oom", "0/1, stopped: oom"},
	} {
		spec := swarm.ServiceSpec{Mode: swarm.ServiceMode{Global: &swarm.GlobalService{}}}
		spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname" + tt.hostname}}
		check(t, facts(), spec, tt.tasks, tt.want)
	}
}

// A job's completed tasks do not make up for one that fails, and stay completed when their host dies.
func TestJob(t *testing.T) {
	job := &swarm.ReplicatedJob{MaxConcurrent: new(uint64(1)), TotalCompletions: new(uint64(2))}
	spec := swarm.ServiceSpec{Mode: swarm.ServiceMode{ReplicatedJob: job}}

	check(t, facts(), spec, "0 up complete running job", "1/1")
	check(t, facts(), spec, "0 up complete complete job, 1 up shutdown failed job oom", "1/2, stopped: oom")
	check(t, facts(), spec, "0 up complete complete job, 1 dead complete complete job", "2/2")
}

// A replica that is not meant to restart is not missing once it has done its work.
func TestFinishedReplica(t *testing.T) {
	check(t, facts(), twoReplicas(), "1 up shutdown complete once, 2 dead shutdown failed once, 2 dead shutdown complete once", "2/2")
	check(t, facts(), twoReplicas(), "1 up shutdown complete, 2 up shutdown complete once, 2 up shutdown failed once exit",
		"0/2, stopped: its program exited with code 0, stopped: exit")
}

// A slow crash loop does not end between two crashes.
func TestSlowSeries(t *testing.T) {
	last := time.Unix(1e6, 0)
	times := []time.Time{last, last.Add(-5 * time.Minute), last.Add(-10 * time.Minute)}
	for quiet, want := range map[time.Duration]bool{0: true, 6 * time.Minute: true, 11 * time.Minute: false} {
		if got := crashLoop.isOngoing(times, last.Add(quiet)); got != want {
			t.Errorf("%s after the last crash: %v", quiet, got)
		}
	}
}

func TestStackLimitIsNotTheHostsLackOfMemory(t *testing.T) {
	f := Facts{Now: time.Unix(1e9, 0), Nodes: map[string]object.Node{"a": {Node: swarm.Node{ID: "a"}}}}
	for _, limit := range []int64{0, 64 << 20} {
		task := &object.Task{Node: "a", Status: object.Status{OOM: object.OOMKills{Times: []time.Time{f.Now}, StackLimit: limit}}}
		r := Replica{LastOOMKill: f.Now}
		f.explainKill(&r, []*object.Task{task})
		if blamesHost := r.HostOutOfMemory != ""; r.StackLimit != limit || blamesHost != (limit == 0) {
			t.Errorf("with a limit of %d: %+v", limit, r)
		}
	}
}
