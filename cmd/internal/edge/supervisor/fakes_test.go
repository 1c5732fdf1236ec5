package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"
	networktypes "github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/portmap"
)

// machine is an engine whose containers are servers of the control socket, with its images and ports.
type machine struct {
	mu         sync.Mutex
	containers []*process
	images     map[string]bool
	events     chan events.Message
	calls      []string // the calls that the proxies have received

	startResults chan error // if set, each start waits for its result

	drainTime time.Duration // what the proxies report
	removed   atomic.Bool   // from the cluster

	holder   string // of the ports
	listener *net.TCPListener
}

type process struct {
	container.Summary
	m      *machine
	socket *net.UnixListener

	table    *wire.Table
	listens  bool
	draining bool
	gate     chan struct{} // Set waits for it, if any
}

func (m *machine) find(id string) *process {
	if i := slices.IndexFunc(m.containers, func(p *process) bool { return p.ID == id }); i >= 0 {
		return m.containers[i]
	}
	return nil
}

func (m *machine) ContainerCreate(
	_ context.Context, name string, _ api.CreateOptions, req container.CreateRequest,
) (container.CreateResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	p := &process{m: m, Summary: container.Summary{
		ID: name, Image: req.Image, Labels: req.Labels, State: container.StateCreated,
		Mounts:          []container.MountPoint{{Source: req.HostConfig.Mounts[0].Source}},
		NetworkSettings: &container.NetworkSettingsSummary{Networks: map[string]*networktypes.EndpointSettings{api.EdgeNetwork: {}}},
	}}
	p.HostConfig.NetworkMode = string(req.HostConfig.NetworkMode)
	m.containers = append(m.containers, p)
	return container.CreateResponse{ID: name}, nil
}

func (m *machine) ContainerList(_ context.Context, o api.ListOptions) (all []container.Summary, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, p := range m.containers {
		if ids := o.Filters["id"]; ids == nil || ids[p.ID] {
			all = append(all, p.Summary)
		}
	}
	return all, nil
}

func (m *machine) ContainerStart(ctx context.Context, id string) (_ []string, err error) {
	if m.startResults != nil {
		select {
		case err = <-m.startResults:
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err != nil {
			return nil, err
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	p := m.find(id)
	if p.socket, err = net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(p.Mounts[0].Source, socketName)}); err != nil {
		return nil, err
	}
	p.State = container.StateRunning
	go wire.Serve(p.socket, p)
	return nil, nil
}

// exit ends a process. m.mu must be held.
func (m *machine) exit(p *process) {
	p.socket.Close()
	p.State, p.table, p.listens = container.StateExited, nil, false
	select {
	case m.events <- events.Message{}:
	default:
	}
}

func (m *machine) ContainerStop(context.Context, string, string, *int) error { return nil }

func (m *machine) ContainerEnd(string) (stopped, interrupted bool) { return false, false }

func (m *machine) ContainerRemove(_ context.Context, id string, _, _ bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if p := m.find(id); p != nil && p.socket != nil {
		m.exit(p)
	}
	m.containers = slices.DeleteFunc(m.containers, func(p *process) bool { return p.ID == id })
	return nil
}

func (m *machine) FollowEvents(ctx context.Context, _ api.Filters) <-chan events.Message {
	m.mu.Lock()
	defer m.mu.Unlock()

	out := make(chan events.Message, 1)
	m.events = out
	context.AfterFunc(ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()

		if close(out); m.events == out {
			m.events = nil
		}
	})
	return out
}

func (m *machine) ImageInspect(_ context.Context, ref string) (r image.InspectResponse, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if !m.images[ref] {
		return r, errdefs.ErrNotFound
	}
	return r, nil
}

func (m *machine) ImageImport(_ context.Context, _ io.Reader, ref string, _ []string, _, _ string, _ api.Progress) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.images[ref] = true
	return nil
}

func (m *machine) ImageRemove(_ context.Context, ref string, _, _ bool) ([]image.DeleteResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	delete(m.images, ref)
	return nil, nil
}

func (m *machine) Reserve(_ context.Context, who string, _ []portmap.Request) ([]netdriver.PortMapping, error) {
	return nil, m.Adopt(who, 0, nil)
}

func (m *machine) Adopt(who string, _ uint16, _ *os.File) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.holder != "" && m.holder != who {
		return errors.New(m.holder + " holds it")
	}
	m.holder = who
	return nil
}

func (m *machine) Listen(string, uint16) ([]*os.File, error) {
	f, err := m.listener.File()
	return []*os.File{f}, err
}

func (m *machine) Refuse(string, uint16) error { return nil }

func (m *machine) Release(who string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.holder == who {
		m.holder = ""
	}
}

// recordCall notes a call, unless it repeats the last. m.mu must be held.
func (p *process) recordCall(format string, args ...any) {
	line := p.Image + " " + fmt.Sprintf(format, args...)
	if n := len(p.m.calls); n == 0 || p.m.calls[n-1] != line {
		p.m.calls = append(p.m.calls, line)
	}
}

func (p *process) Set(t wire.Table) {
	p.m.mu.Lock()
	gate := p.gate
	p.m.mu.Unlock()
	if gate != nil {
		<-gate
	}

	p.m.mu.Lock()
	defer p.m.mu.Unlock()

	if p.table == nil || len(p.table.Routes) != len(t.Routes) {
		p.recordCall("has %d routes", len(t.Routes))
	}
	p.table = &t
}

func (p *process) Listen(_, _ []*os.File) error {
	p.m.mu.Lock()
	defer p.m.mu.Unlock()

	p.listens = true
	p.recordCall("listens")
	return nil
}

func (p *process) Listeners() (plain, secure []*os.File, err error) {
	p.m.mu.Lock()
	defer p.m.mu.Unlock()

	if p.listens {
		plain, _ = p.m.Listen("", 0)
		secure, err = p.m.Listen("", 0)
	}
	return plain, secure, err
}

func (p *process) SetSpool(f *os.File) { f.Close() }

func (p *process) Counts() []wire.Counts { return nil }

func (p *process) SetDraining(draining bool) time.Duration {
	p.m.mu.Lock()
	defer p.m.mu.Unlock()

	p.draining = draining
	return p.m.drainTime
}

func (p *process) Retire() {
	p.m.mu.Lock()
	defer p.m.mu.Unlock()

	p.recordCall("retires")
	p.m.exit(p)
}
