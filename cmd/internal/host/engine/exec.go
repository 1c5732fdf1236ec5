package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/exitcode"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/oci"
)

// execFailed is docker's exit code for an exec whose command never started.
const execFailed = 126

// execKept is how long an exec can be inspected after its exit; docker keeps it at least as long.
const execKept = 5 * time.Minute

// execution is one exec: created, running or exited.
type execution struct {
	id, containerID string
	req             mobycontainer.ExecCreateRequest
	keys            []byte // the client's detach keys

	mu      sync.Mutex
	started bool
	running bool
	code    *int
	ended   time.Time
	pid     int
	proc    *ctrd.Exec
}

// Execs runs commands inside running containers: clients' execs, hooks and health probes. It also connects to the
// containers' ports.
type Execs struct {
	log        *slog.Logger
	host       oci.Host
	background *background.Group
	events     *eventlog.Feed
	containers *inventory.Inventory
	names      *discovery.Names

	mu    sync.RWMutex          // guards execs
	execs map[string]*execution // by ID; without hooks and probes
}

func newExecs(cfg Config) *Execs {
	return &Execs{
		log:        cfg.Log,
		host:       cfg.Host,
		background: cfg.Background,
		events:     cfg.Events,
		containers: cfg.Containers,
		names:      cfg.Names,
		execs:      map[string]*execution{},
	}
}

// ExecCreate prepares a command in a running container.
func (e *Execs) ExecCreate(_ context.Context, ref string, req mobycontainer.ExecCreateRequest) (string, error) {
	c, err := e.containers.Find(ref)
	if err != nil {
		return "", err
	}

	if len(req.Cmd) == 0 {
		return "", apierror.Invalid("no exec command specified")
	}

	keys, err := escapeKeys(req.DetachKeys)
	if err != nil {
		return "", err
	}

	switch st := c.Status(); {
	case st.State == mobycontainer.StatePaused:
		return "", apierror.Conflict("container %s is paused, unpause the container before exec", ref)
	case !st.Running():
		return "", apierror.Conflict("container %s is not running", c.ID)
	}

	if req.User != "" { // the start could report this only as output
		if _, _, err := execUser(c, req.User); err != nil {
			return "", err
		}
	}

	x := &execution{id: state.NewID(), containerID: c.ID, req: req, keys: keys}
	e.mu.Lock()
	maps.DeleteFunc(e.execs, func(_ string, old *execution) bool { return old.endedBefore(time.Now().Add(-execKept)) })
	e.execs[x.id] = x
	e.mu.Unlock()

	publishEvent(e.events, c, events.Action("exec_create: "+strings.Join(req.Cmd, " ")), "execID", x.id)
	return x.id, nil
}

func (e *Execs) findExec(id string) (*execution, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if x, ok := e.execs[id]; ok {
		return x, nil
	}
	return nil, apierror.NotFound("No such exec instance: %s", id)
}

// dropExecs forgets the execs that never started in a container that has ended. Clients still ask for the others' exit codes.
func (e *Execs) dropExecs(containerID string) {
	e.mu.Lock()
	defer e.mu.Unlock()

	maps.DeleteFunc(e.execs, func(_ string, x *execution) bool {
		x.mu.Lock()
		defer x.mu.Unlock()
		return x.containerID == containerID && !x.started
	})
}

// ExecStart runs a created exec.
func (e *Execs) ExecStart(ctx context.Context, id string, req mobycontainer.ExecStartRequest) (api.Stream, error) {
	x, err := e.findExec(id)
	if err != nil {
		return nil, err
	}

	c, err := e.containers.Find(x.containerID)
	if err != nil {
		return nil, err
	}

	x.mu.Lock()
	if x.started {
		x.mu.Unlock()
		return nil, apierror.Conflict("exec command %s is already running", id)
	}

	x.started = true
	x.mu.Unlock()

	task := c.Task()
	if task == nil {
		x.end(execFailed)
		return nil, apierror.Conflict("container %s is not running", c.ID)
	}

	p, err := e.process(c, x, req)
	if err != nil {
		x.end(execFailed)
		return nil, err
	}

	// The command outlives the request that started it.
	ctx = context.WithoutCancel(ctx)
	opts := ctrd.ExecOptions{TTY: x.req.Tty}
	if !req.Detach {
		opts.Stdin, opts.Stdout, opts.Stderr = x.req.AttachStdin, x.req.AttachStdout, x.req.AttachStderr
	}

	proc, err := task.Exec(ctx, id, p, opts)
	if err != nil {
		x.end(exitcode.Of(err))
		return nil, execError(err)
	}

	exit := proc.Wait()
	if err := c.Freeze.Outside(func() error { return proc.Start(ctx) }); err != nil {
		x.end(exitcode.Of(err))
		derr := proc.Delete(ctx)
		if errdefs.IsNotFound(derr) {
			derr = nil
		}
		return nil, errors.Join(execError(err), derr)
	}

	x.mu.Lock()
	x.proc, x.running, x.pid = proc, true, proc.Pid()
	x.mu.Unlock()

	publishEvent(e.events, c, events.Action("exec_start: "+strings.Join(x.req.Cmd, " ")), "execID", id)
	ended := make(chan struct{})
	e.background.Go(func() { e.watchExec(ctx, c, x, exit, ended) })
	if req.Detach {
		return nil, nil
	}

	left := func() { publishEvent(e.events, c, events.ActionExecDetach, "execID", id) }
	return escapable(inventory.HoldEOF(proc.Stream(), ended), x.req.Tty, x.keys, left), nil
}

// execError returns docker's error for a failed exec. A bad command is the client's fault.
func execError(err error) error {
	const words = "OCI runtime exec failed: "
	text := words + strings.TrimPrefix(err.Error(), words)
	if exitcode.Of(err) != 128 {
		return apierror.Invalid("%s", text)
	}
	return apierror.New(err, "%s", text)
}

func (x *execution) end(code int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.running, x.code, x.pid, x.ended = false, &code, 0, time.Now()
}

func (x *execution) endedBefore(t time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.code != nil && x.ended.Before(t)
}

func (e *Execs) watchExec(
	ctx context.Context, c *inventory.Container, x *execution, exit <-chan ctrd.ExitStatus, ended chan struct{},
) {
	select {
	case st := <-exit:
		x.end(int(st.Code))
		close(ended) // clients need not wait for the cleanup
		if err := x.proc.Delete(ctx); err != nil && !errdefs.IsNotFound(err) {
			e.log.Debug("delete exec", "container", c.ID, "err", err)
		}
		publishEvent(e.events, c, events.ActionExecDie, "execID", x.id, "exitCode", strconv.Itoa(int(st.Code)))
	case <-e.background.Context().Done():
		close(ended)
	}
}

// execUser looks up the user of an exec, by default the container's, in the files of the running container.
func execUser(c *inventory.Container, asked string) (_ specs.User, home string, err error) {
	spec, status := c.Spec(), c.Status()
	asked = cmp.Or(asked, spec.Config.User)

	// A numeric user needs the files too, for its groups and its home.
	files, err := readUserFiles(filepath.Join("/proc", strconv.Itoa(status.Pid), "root"))
	if errors.Is(err, fs.ErrNotExist) {
		return specs.User{}, "", apierror.Conflict("container %s is not running", c.ID) // it has just exited
	}
	if err != nil {
		return specs.User{}, "", fmt.Errorf("look up user: %w", err)
	}
	return oci.User(asked, files.passwd, files.group, spec.HostConfig.GroupAdd)
}

// process returns the OCI process of an exec.
func (e *Execs) process(
	c *inventory.Container, x *execution, req mobycontainer.ExecStartRequest,
) (*specs.Process, error) {
	user, home, err := execUser(c, x.req.User)
	if err != nil {
		return nil, err
	}

	spec := c.Spec()
	linked, err := e.names.WithLinkEnv(&spec)
	if err != nil {
		linked = &spec // a linked container has stopped since
	}

	p, err := oci.Exec(linked, oci.ExecInput{
		Args: x.req.Cmd, Env: x.req.Env, Cwd: x.req.WorkingDir, TTY: x.req.Tty, User: user, Home: home, Host: e.host,
		Privileged: x.req.Privileged, Devices: c.Status().Devices,
	})
	if err != nil {
		return nil, err
	}

	size := req.ConsoleSize
	if size == nil {
		size = x.req.ConsoleSize
	}
	if size != nil && x.req.Tty && size[0] > 0 {
		p.ConsoleSize = &specs.Box{Height: size[0], Width: size[1]}
	}
	return p, nil
}

// ExecInspect returns the state of an exec.
func (e *Execs) ExecInspect(_ context.Context, id string) (mobycontainer.ExecInspectResponse, error) {
	x, err := e.findExec(id)
	if err != nil {
		return mobycontainer.ExecInspectResponse{}, err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return mobycontainer.ExecInspectResponse{
		ID: id, Running: x.running, ExitCode: x.code, ContainerID: x.containerID, Pid: x.pid, CanRemove: x.code != nil,
		OpenStdin: x.req.AttachStdin, OpenStdout: x.req.AttachStdout, OpenStderr: x.req.AttachStderr, DetachKeys: []byte(x.req.DetachKeys),
		ProcessConfig: &mobycontainer.ExecProcessConfig{
			Tty: x.req.Tty, Entrypoint: x.req.Cmd[0], Arguments: x.req.Cmd[1:], Privileged: &x.req.Privileged, User: x.req.User,
		},
	}, nil
}

// ExecResize sets the size of an exec's terminal.
func (e *Execs) ExecResize(ctx context.Context, id string, height, width uint32) error {
	x, err := e.findExec(id)
	if err != nil {
		return err
	}
	if c, err := e.containers.Find(x.containerID); err != nil || !c.Status().Running() {
		return apierror.Conflict("container %s is not running", x.containerID)
	}

	x.mu.Lock()
	proc, running := x.proc, x.running
	x.mu.Unlock()
	if !running {
		return apierror.Conflict("exec %s is not running", id)
	}
	if err := proc.Resize(ctx, height, width); !errdefs.IsNotFound(err) {
		return err
	}
	return apierror.Conflict("exec %s is not running", id) // it has exited
}

// execIDs returns a container's execs that have not exited.
func (e *Execs) execIDs(containerID string) []string {
	e.mu.RLock()
	defer e.mu.RUnlock()
	var out []string
	for id, x := range e.execs {
		if x.containerID == containerID && !x.endedBefore(time.Now().Add(time.Hour)) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}
