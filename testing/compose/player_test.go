package compose

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/testing/lab"
)

const (
	failedStarts    = 4  // of a crash loop
	slowStartChecks = 12 // four times the retries of the health check
	idleTicks       = 10
)

// exitSignals are what app.sh takes as the order to end in some way.
var exitSignals = map[string]string{"crash": "USR1", "crash-loop": "USR1", "finish": "USR2", "oom": "ALRM"}

// player plays one scenario on one engine.
type player struct {
	*engine
	backend  *backend
	versions map[string]int     // by service
	before   map[string]replica // each replica as it was last seen before the event

	// About the current step:
	step           step
	code           int
	stdout, stderr string
	sawRestarting  bool

	// About the latest look at the host:
	replicas map[string]replica // by names such as db-1
	facts    facts
	changed  time.Time // when the facts last changed
	pending  error     // what the engine has yet to do
}

// take takes a step. A command that fails is an outcome, not an error.
func (p *player) take(ctx context.Context, s step) error {
	if !s.continues {
		maps.Copy(p.before, p.replicas)
		p.backend.beginEvent()
	}
	p.step, p.code, p.stdout, p.stderr, p.sawRestarting, p.facts = s, 0, "", "", false, nil

	switch s.verb {
	case "up":
		p.command(ctx, p.up)
	case "change":
		if err := p.raiseVersions(s.args); err != nil {
			return err
		}
		p.command(ctx, p.up)
	case "compose":
		p.command(ctx, p.compose, s.args...)
	case "docker":
		p.stdout, p.stderr, p.code = p.runOn(ctx, p.hostOfArguments(s.args), p.docker, p.withIDs(s.args)...)
	case "crash", "finish", "oom":
		return p.endProgram(ctx, s.args[0])
	case "crash-loop":
		return p.crashLoop(ctx, s.args[0])
	case "slow-start":
		p.backend.update(s.args[0], func(program *program) { program.checksBeforeStart = slowStartChecks })
	case "fail-checks", "pass-checks":
		p.backend.update(s.args[0], func(program *program) { program.checksFail = s.verb == "fail-checks" })
	case "idle":
		until := p.backend.get(scheduler).ticks + idleTicks
		return await(ctx, func() bool { return p.backend.get(scheduler).ticks >= until })
	case "restart-daemon":
		if err := p.stopDaemon(); err != nil {
			return err
		}
		return p.start()
	case "reboot":
		if err := p.shutDown(); err != nil {
			return err
		}
		fallthrough
	case "power-cut":
		for _, h := range slices.Backward(p.hosts()) {
			h.Halt()
		}
		for _, h := range p.hosts() {
			h.Boot()
		}
		return p.start()
	}
	return nil
}

func (p *player) command(ctx context.Context, command []string, args ...string) {
	p.stdout, p.stderr, p.code = p.run(ctx, command, args...)
}

// raiseVersions edits the project's .env.
func (p *player) raiseVersions(services []string) error {
	for _, name := range services {
		p.versions[name]++
	}

	var env strings.Builder
	for name, version := range p.versions {
		fmt.Fprintf(&env, "VERSION_%s=%d\n", name, version)
	}
	return os.WriteFile(filepath.Join(p.projectDir(), ".env"), []byte(env.String()), 0o644)
}

// hostOfArguments returns the host of the replica that docker's arguments name, because that client reaches only one host's containers.
func (p *player) hostOfArguments(args []string) *lab.Host {
	for name, r := range p.replicas {
		if slices.Contains(args, "shop-"+name) || slices.Contains(args, "ID:"+name) {
			return r.listed.host
		}
	}
	return p.host
}

// withIDs replaces arguments such as ID:web-1 and ID:web-1:/file.
func (p *player) withIDs(args []string) []string {
	var pairs []string
	for name, r := range p.replicas {
		pairs = append(pairs, "ID:"+name, r.ID)
	}

	replacer := strings.NewReplacer(pairs...)
	var replaced []string
	for _, arg := range args {
		replaced = append(replaced, replacer.Replace(arg))
	}
	return replaced
}

// endProgram makes the program of a service's first replica exit, if it runs. The signal bypasses the engine, which would take a
// kill for a request to stop.
func (p *player) endProgram(ctx context.Context, service string) error {
	r := p.replicas[service+"-1"]
	if !r.runs() {
		return nil
	}

	pid := strconv.Itoa(r.State.Pid)
	if _, stderr, code := p.host.Run(ctx, "sh", "-c", `kill -s "$0" "$1"`, exitSignals[p.step.verb], pid); code != 0 {
		return fmt.Errorf("signal the program of %s: %s", service, stderr)
	}

	return await(ctx, func() bool {
		now, err := p.inspect(ctx, r.listed.host, r.ID)
		return err != nil || now.State.Pid != r.State.Pid
	})
}

// crashLoop crashes a program, and watches its container until the backend lets it start again or the engine gives up.
func (p *player) crashLoop(ctx context.Context, service string) error {
	r := p.replicas[service+"-1"]
	if !r.runs() {
		return nil
	}

	p.backend.update(service, func(program *program) { program.startsToFail = failedStarts })
	if err := p.endProgram(ctx, service); err != nil {
		return err
	}

	// On minictl a container is exited for a moment before it is restarting.
	return await(ctx, func() bool {
		now, err := p.inspect(ctx, r.listed.host, r.ID)
		if err != nil || (mayStayDown(service) && now.State.Status == container.StateExited) {
			return true
		}
		p.sawRestarting = p.sawRestarting || now.State.Status == container.StateRestarting
		return p.backend.get(service).starts > failedStarts
	})
}

// await waits for a condition that is cheap to check.
func await(ctx context.Context, condition func() bool) error {
	for !condition() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}
