package compose

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
)

// maxReplicas is the most that a scenario scales a service to.
const maxReplicas = 3

// visitLimit is how long a published port may take to answer. The peer needs up to two seconds for its own requests.
const visitLimit = 4 * time.Second

// look observes the host once. It runs no program there but the peer's.
func (p *player) look(ctx context.Context) error {
	running, err := p.list(ctx, "")
	if err != nil {
		return err
	}
	all, err := p.list(ctx, "?all=1")
	if err != nil {
		return err
	}
	replicas, err := p.readReplicas(ctx, all)
	if err != nil {
		return err
	}
	p.replicas = replicas

	f := facts{}
	p.observeCommand(f)
	p.observeAnswers(ctx, f)
	for _, s := range services {
		isOther := func(c listedContainer) bool { return serviceOf(c.Summary) != s.name }
		f.set(s.name, "in ps", len(slices.DeleteFunc(slices.Clone(running), isOther)))
		f.set(s.name, "in ps -a", len(slices.DeleteFunc(slices.Clone(all), isOther)))
		p.observeProgram(f, s)

		for _, name := range replicaNames(s) {
			p.observeReplica(ctx, f, s, name)
		}
	}

	if !maps.Equal(f, p.facts) {
		p.facts, p.changed = f, time.Now()
	}
	p.pending = p.findPending()
	return nil
}

func replicaNames(s service) []string {
	if s.name != "worker" {
		return []string{s.name + "-1"}
	}

	var names []string
	for n := range maxReplicas {
		names = append(names, fmt.Sprint(s.name, "-", n+1))
	}
	return names
}

func (p *player) observeCommand(f facts) {
	f.set("command", "exit code", p.code)
	if p.step.show {
		f.set("command", "output", p.stdout)
	}

	// The first delays are too short to be seen reliably.
	if p.step.verb == "crash-loop" && p.backend.get(p.step.args[0]).starts > failedStarts {
		f.set(p.step.args[0], "was restarting", p.sawRestarting)
	}
}

func (p *player) observeProgram(f facts, s service) {
	program := p.backend.get(s.name)
	f.set(s.name, "starts", program.starts)
	f.set(s.name, "stop signals", program.stopSignals)
	if s.name == scheduler {
		f.set(s.name, "ran twice at once", program.overlapped)
	}
}

// observeAnswers asks each service through its published port, and has the peer ask it by name.
func (p *player) observeAnswers(ctx context.Context, f facts) {
	ctx, cancel := context.WithTimeout(ctx, visitLimit)
	defer cancel()

	var names []string
	var visits sync.WaitGroup
	pages := make([][]byte, len(services))
	for i, s := range services {
		if s.name != scheduler {
			names = append(names, s.name, s.composeName(s.name+"-1"))
		}
		if s.published != "" {
			visits.Go(func() { pages[i], _ = p.visit(ctx, s.published, "/") }) // a failure is the observation
		}
	}
	report, _ := p.visit(ctx, peerPort, "/cgi-bin/ask?"+strings.Join(names, ","))
	visits.Wait()

	answered := strings.Fields(string(report))
	for i, s := range services {
		if s.name != scheduler {
			f.set(s.name, "answers by name", slices.Contains(answered, s.name+"="+s.name))
			f.set(s.name, "answers by container name", slices.Contains(answered, s.composeName(s.name+"-1")+"="+s.name))
		}
		if s.published != "" {
			f.set(s.name, "answers on its port", string(pages[i]) == s.name+"\n")
		}
	}
}

func (p *player) observeReplica(ctx context.Context, f facts, s service, name string) {
	r, exists := p.replicas[name]
	if !exists {
		f.set(name, "state", "absent")
		return
	}

	f.set(name, "state", r.State.Status)
	f.set(name, "name", taskID.ReplaceAllString(strings.TrimPrefix(r.Name, "/"), ".TASK"))
	f.set(name, "labels", composeLabels(r))
	f.set(name, "RestartPolicy", cmp.Or(r.HostConfig.RestartPolicy.Name, container.RestartPolicyDisabled))
	f.set(name, "RestartCount", restartCount(p.before[name].RestartCount, r.RestartCount))
	f.set(name, "CpuShares", r.HostConfig.CPUShares)
	f.set(name, "networks", slices.Sorted(maps.Keys(r.NetworkSettings.Networks)))
	f.set(name, "PortBindings", boundPorts(r.HostConfig.PortBindings))

	named, err := p.inspect(ctx, r.listed.host, s.composeName(name))
	f.set(name, "found by compose's name", err == nil && named.ID == r.ID)

	for _, key := range []string{"version", "dockerenv", "interfaces", "routes", "source"} {
		f.set(name, key, r.inside[key])
	}
	if before, known := p.before[name]; known {
		f.set(name, "ID", keptOrNew(r.ID == before.ID))
		f.set(name, "log", keptOrNew(strings.HasPrefix(r.log, before.log)))
		f.set(name, "hostname", keptOrNew(r.inside["hostname"] == before.inside["hostname"]))
		f.set(name, "files", keptOrNew(r.inside["files"] == before.inside["files"]))
		if s.name == "db" {
			f.set(name, "data", keptOrNew(r.inside["data"] == before.inside["data"]))
		}
	}

	if r.State.Status == container.StateExited {
		f.set(name, "ExitCode", r.State.ExitCode)
		f.set(name, "OOMKilled", r.State.OOMKilled)
	}
	if r.runs() {
		f.set(name, "health", healthOf(r))
		f.set(name, "ports in inspect", boundPorts(r.NetworkSettings.Ports))
		f.set(name, "ports in ps", listedPorts(r.listed.Ports))
	}
}

func keptOrNew(kept bool) string {
	if kept {
		return "kept"
	}
	return "new"
}

func composeLabels(r replica) string {
	var keys []string
	for _, label := range slices.Sorted(maps.Keys(r.Config.Labels)) {
		if key, found := strings.CutPrefix(label, composeLabel); found {
			keys = append(keys, key)
		}
	}
	return strings.Join(keys, " ")
}

func healthOf(r replica) container.HealthStatus {
	if r.State.Health == nil {
		return container.NoHealthcheck
	}
	return r.State.Health.Status
}

// boundPorts lists the IPv4 bindings. Whether there are others depends on the machine's kernel.
func boundPorts(ports network.PortMap) []string {
	var all []string
	for port, bindings := range ports {
		for _, b := range bindings {
			if !b.HostIP.IsValid() {
				all = append(all, fmt.Sprintf("%s->%s", b.HostPort, port))
			} else if b.HostIP.Is4() {
				all = append(all, fmt.Sprintf("%s:%s->%s", b.HostIP, b.HostPort, port))
			}
		}
	}
	slices.Sort(all)
	return all
}

// listedPorts is boundPorts for a list of containers.
func listedPorts(ports []container.PortSummary) []string {
	var all []string
	for _, p := range ports {
		if p.PublicPort != 0 && !p.IP.Is6() {
			all = append(all, fmt.Sprintf("%s:%d->%d/%s", p.IP, p.PublicPort, p.PrivatePort, p.Type))
		}
	}
	slices.Sort(all)
	return all
}

// findPending returns what is still under way at the latest look, or nil.
func (p *player) findPending() error {
	for _, s := range services {
		program := p.backend.get(s.name)
		wantedHealth := container.Healthy
		if program.checksFail {
			wantedHealth = container.Unhealthy
		}

		for _, name := range replicaNames(s) {
			r, exists := p.replicas[name]
			switch {
			case !exists || r.State.Status == container.StateExited || r.State.Status == container.StatePaused:
			case !r.runs():
				return fmt.Errorf("%s is %s", name, r.State.Status)
			case r.inside["run"] == "":
				return fmt.Errorf("%s has printed nothing", name)
			case s.hasCheck && healthOf(r) != wantedHealth:
				return fmt.Errorf("%s is %s", name, healthOf(r))
			case s.published != "" && p.facts[s.name+" answers on its port"] != "true":
				return fmt.Errorf("%s does not answer on its port", name)
			case s.name != scheduler && p.facts[s.name+" answers by name"] != "true":
				return fmt.Errorf("%s does not answer by name", name)
			}
		}
	}
	return nil
}

// withComposePs returns the facts of the latest look, and those of `compose ps`, which is too costly for every look.
func (p *player) withComposePs(ctx context.Context) (facts, error) {
	stdout, stderr, code := p.run(ctx, p.compose, "ps", "--all", "--format", "json")
	if code != 0 {
		return nil, fmt.Errorf("compose ps: exit code %d: %s", code, stderr)
	}

	f := maps.Clone(p.facts)
	states := map[string][]string{}
	for line := range strings.Lines(stdout) {
		var row struct {
			Name, Service, State, Health string
			ExitCode                     int
		}
		if err := json.Unmarshal([]byte(line), &row); err != nil {
			return nil, fmt.Errorf("compose ps: %q: %w", line, err)
		}

		state := row.State
		if row.State == string(container.StateExited) {
			state += fmt.Sprint(" ", row.ExitCode)
		} else if row.State == string(container.StateRunning) && row.Health != "" {
			state += " " + row.Health
		}
		name := replicaName(row.Service, row.Name)
		states[name] = append(states[name], state)
		f.set(name, "name in compose ps", row.Name)
	}

	for _, s := range services {
		for _, name := range replicaNames(s) {
			f.set(name, "state in compose ps", cmp.Or(strings.Join(states[name], ", "), "absent"))
		}
	}
	return f, nil
}
