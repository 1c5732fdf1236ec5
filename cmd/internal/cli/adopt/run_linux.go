package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/handover"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/probe"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

// defaultProbeTimeout is how long ports and sites get to answer, once the services are ready.
const defaultProbeTimeout = time.Minute

// server is the machine with both engines, during one run of the command.
type server struct {
	options
	console *console.Console
	client  *client.Client // of minictl
	docker  *docker.Engine

	dataRoot string // minictl's
	nodeID   string
	boot     string // the kernel's boot ID
	record   adoption.Record
}

func run(ctx context.Context, c *console.Console, o options) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("adopt reads and writes the files of both engines, which takes root:\n    sudo minictl %s", shellword.Join(c.Args))
	}
	signal.Ignore(unix.SIGPIPE) // a lost terminal must not end the command while visitors wait

	s, err := connect(ctx, c, o)
	if err != nil {
		return err
	}
	if !o.dryRun {
		lock, err := adoption.Lock(s.dataRoot)
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	if s.record, err = adoption.Load(s.dataRoot); err != nil {
		return err
	}

	if o.undo {
		return s.undoAll(ctx)
	}
	return s.adoptAll(ctx)
}

func connect(ctx context.Context, c *console.Console, o options) (*server, error) {
	cl, err := c.Client()
	if err != nil {
		return nil, err
	}
	info, err := cl.Info(ctx, client.InfoOptions{})
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(info.Info.DockerRootDir); err != nil { // the socket is forwarded from another machine
		return nil, errNotOnServer
	}
	if !info.Info.Swarm.ControlAvailable {
		return nil, errors.New("adopt deploys, so this host must be a manager. If it is a worker, promote it for the move with minictl node promote. " +
			"If it is in no cluster:\n    minictl cluster init")
	}

	engine, err := docker.Connect(ctx, o.dockerHost)
	if err != nil {
		return nil, err
	}
	if engine.Root == info.Info.DockerRootDir {
		return nil, fmt.Errorf("%s is minictl's own socket: name Docker's with --docker-host", o.dockerHost)
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return nil, err
	}

	return &server{
		options:  o,
		console:  c,
		client:   cl,
		docker:   engine,
		dataRoot: info.Info.DockerRootDir,
		nodeID:   info.Info.Swarm.NodeID,
		boot:     strings.TrimSpace(string(boot)),
	}, nil
}

// confirm returns an error unless the user agrees.
func (s *server) confirm(ctx context.Context, warning string) error {
	isAgreed, err := s.console.Confirm(ctx, s.yes, "\n"+warning)
	if err == nil && !isAgreed {
		return errors.New("nothing was changed. To go on without the question, add --yes")
	}
	return err
}

// newHandover returns the work on a move. group is nil if the move is only to be undone.
func (s *server) newHandover(move *adoption.Move, group *groupPlan) *handover.Handover {
	return &handover.Handover{
		Move:    move,
		Docker:  durableDocker{s.docker},
		Cluster: &cluster{server: s, group: group},
		Prober:  probe.Prober{Timeout: cmp.Or(s.timeout, defaultProbeTimeout)},
		Save:    s.save,
		Scratch: s.dataRoot,
		Boot:    s.boot,
		Out:     s.console.Out,
	}
}

func (s *server) save(move adoption.Move) error {
	next := s.record.With(move)
	if err := next.Save(s.dataRoot); err != nil {
		return fmt.Errorf("record the move: %w", err)
	}
	s.record = next
	return nil
}

// durableDocker makes Docker's changes to restart policies survive a power cut, which Docker itself does not.
type durableDocker struct{ *docker.Engine }

// DisableRestarts implements handover.Docker.
func (d durableDocker) DisableRestarts(ctx context.Context, move *adoption.Move) error {
	if err := d.Engine.DisableRestarts(ctx, move); err != nil {
		return err
	}
	return d.sync()
}

// Start implements handover.Docker.
func (d durableDocker) Start(ctx context.Context, move *adoption.Move) error {
	return errors.Join(d.Engine.Start(ctx, move), d.sync())
}

func (d durableDocker) sync() error {
	root, err := os.Open(d.Root)
	if err != nil {
		return err
	}
	defer root.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(root.Fd())))
}
