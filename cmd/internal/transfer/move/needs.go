package move

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/fstimeout"
)

// needs is what a replica needs of a host, and the scheduler cannot see.
type needs struct {
	Replica string            `json:"replica"`
	Image   string            `json:"image"`
	Auth    string            `json:"auth,omitempty"` // as the store has it
	Ports   []object.HostPort `json:"ports,omitempty"`
	Paths   []string          `json:"paths,omitempty"`
}

// readiness is the target's answer.
type readiness struct {
	NoImage string `json:"noImage,omitempty"` // why
	Refusal string `json:"refusal,omitempty"`
}

func (v *view) needsOf(r object.Replica) needs {
	s := v.services[r.Service]
	n := needs{Replica: r.String(), Image: s.Spec.TaskTemplate.ContainerSpec.Image, Auth: s.Auth, Ports: schedule.HostPorts(v.nextTask(s, r))}
	for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
		created := m.BindOptions != nil && m.BindOptions.CreateMountpoint
		if m.Type == mount.TypeBind && !created && !strings.Contains(m.Source, "{{") && !strings.HasSuffix(m.Source, ".sock") {
			n.Paths = append(n.Paths, m.Source)
		}
	}
	return n
}

// readyTarget has the target get what a plan's replicas need, and returns an error if it cannot.
func (m *Mover) readyTarget(ctx context.Context, v *view, p *plan, node string) error {
	to, worker := hostname(v.node(node)), !m.isManager(node)
	for _, r := range p.Replicas {
		n := v.needsOf(r)
		if worker { // it gets no credentials before it has a task
			n.Auth = ""
		}

		switch a, err := callReady.Do(ctx, m, cluster.NodeID(node), n); {
		case errdefs.IsNotImplemented(err):
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s is not upgraded, and gets the image of %s only once that has stopped", to, r))
		case err != nil:
			return err
		case a.Refusal != "":
			return apierror.Conflict("%s could not start there: %s", r, a.Refusal)
		case a.NoImage == "":
		case worker && len(m.cfg.Images.Holders(ctx, n.Image)) > 0: // the source has not passed it on, but any host will for a task
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s gets the image of %s only once that has stopped", to, r))
		default:
			return apierror.Conflict("it cannot get the image of %s: %s; pull or load %s there", r, a.NoImage, n.Image)
		}
	}
	return nil
}

// getReady is the target's side of readyTarget.
func (m *Mover) getReady(ctx context.Context, n needs) (a readiness, _ error) {
	for _, path := range n.Paths {
		switch err := m.cfg.Volumes.Touch(path, func() error { _, err := os.Stat(path); return err }); {
		case fstimeout.Is(err):
			return readiness{Refusal: err.Error()}, nil
		case errors.Is(err, fs.ErrNotExist):
			return readiness{Refusal: "it mounts " + path + ", which does not exist there: create that first"}, nil
		}
	}
	for _, p := range n.Ports {
		if inUse(ctx, p) {
			why := fmt.Sprintf("its port %d is in use by a container or another program: free that, or choose another host", p.PublishedPort)
			return readiness{Refusal: why}, nil
		}
	}

	if err := m.cfg.Fetch(ctx, n.Image, n.Auth); err != nil {
		a.NoImage = apierror.Sentence(err)
	}
	return a, nil
}

// inUse reports whether something has a port of this host. The daemon holds a socket for each one that is published.
func inUse(ctx context.Context, p object.HostPort) bool {
	host := ""
	if p.Addr.IsValid() {
		host = p.Addr.String()
	}
	at := net.JoinHostPort(host, strconv.Itoa(int(p.PublishedPort)))

	var socket io.Closer
	var err error
	switch lc := (net.ListenConfig{}); p.Protocol {
	case network.UDP:
		socket, err = lc.ListenPacket(ctx, "udp", at)
	case network.TCP, "":
		socket, err = lc.Listen(ctx, "tcp", at)
	default:
		return false
	}

	if err == nil {
		_ = socket.Close()
	}
	return errors.Is(err, syscall.EADDRINUSE)
}

// ImagesFor returns the images of the replicas that are moving from this host to a node. A worker may have them in advance.
func (m *Mover) ImagesFor(ctx context.Context, node string) (refs []string) {
	for s := range m.outgoing.all() {
		if s.Node != node {
			continue
		}

		tasks, _ := object.Tasks(ctx, m.cfg.Store, false) // without them, the images come later
		for _, t := range tasks {
			if t.Node == m.self() && slices.ContainsFunc(s.names, func(name string) bool { return t.Volumes[name] != "" }) {
				refs = append(refs, t.Spec.ContainerSpec.Image)
			}
		}
	}
	return refs
}
