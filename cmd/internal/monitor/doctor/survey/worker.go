package survey

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/netdriver/probe"
)

// worker reports whether a node is another host without a manager's rights, and returns its record. One that has just been
// removed has none.
func (s *Survey) worker(id cluster.NodeID) (cluster.Member, bool) {
	if id == "" || id == s.cluster.Self().ID {
		return cluster.Member{}, false
	}

	for _, m := range s.cluster.Members() {
		if m.ID == id {
			return m, m.IsWorker()
		}
	}
	return cluster.Member{}, true
}

// vet returns what counts of a node's survey.
func (s *Survey) vet(id cluster.NodeID, f doctor.Facts) doctor.Facts {
	worker, is := s.worker(id)
	if !is {
		return f
	}
	if worker.ID == "" {
		return doctor.Facts{}
	}

	var others []doctor.Host
	for _, m := range s.cluster.Members() {
		if m.ID != id {
			others = append(others, s.recall(identity(m.Node)))
		}
	}
	return f.FromWorker(identity(worker.Node), others)
}

// serveWayBack probes the path to a worker that asks for a survey. It leaves this host's own surveys alone, which a worker
// could otherwise hold up.
func (s *Survey) serveWayBack(ctx context.Context, worker cluster.Member, req surveyRequest) (doctor.Facts, error) {
	if req.Of != "" || !worker.Addr.IsValid() {
		return doctor.Facts{}, fmt.Errorf("a worker can have only the path to itself probed: %w", errdefs.ErrPermissionDenied)
	}
	if err := s.enter(worker.ID); err != nil {
		return doctor.Facts{}, err
	}

	defer s.leave(worker.ID)
	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()

	self := s.host(ctx)
	var sender *probe.Sender
	if self.DataPath.IsValid() && !self.Witness {
		sender = s.openSender(&self, s.vtep())
		defer sender.Close()
	}

	path, there := s.probePath(ctx, self, worker, sender)
	return doctor.Facts{Hosts: []doctor.Host{self.ForWorker(), there}, Paths: []doctor.Path{path}}, nil
}

// unseenError says in a sentence what a worker could not find out. Examine then refers to a manager.
type unseenError string

func (e unseenError) Error() string { return string(e) }

// refer ends the report with the command to type on a manager, if err is an unseenError. It returns other errors.
func (t *tracer) refer(err error) error {
	var why unseenError
	if !errors.As(err, &why) {
		return err
	}

	t.report.Findings = append(t.report.Findings, doctor.AskManager(t.req, string(why), t.s.manager()))
	return nil
}

// finish returns the report with its verdict, the worst finding first, and advice that works on this host.
func (t *tracer) finish(ctx context.Context) api.DoctorReport {
	t.conclude(ctx)
	problem.Sort(t.report.Findings)

	hasLeader := t.s.cluster.Status().HasLeader
	for i, f := range t.report.Findings {
		if t.s.cluster.Self().IsWorker() {
			f = doctor.OnWorker(f, t.s.manager(), hasLeader)
		}
		if !hasLeader {
			f = doctor.WithoutLeader(f)
		}
		t.report.Findings[i] = f
	}
	return t.report
}

// askManager says where the paths that a worker cannot see are checked.
func (s *Survey) askManager() string {
	name := s.manager()
	if !s.member(name).Alive() {
		name = "a manager, once one is up"
	}
	return "this host is a worker; run minictl doctor on " + name
}

// manager names a manager that runs containers, a live one if possible.
func (s *Survey) manager() (name string) {
	for _, m := range slices.Backward(s.cluster.Members()) {
		if !m.IsWorker() && !m.Witness && (m.Alive() || name == "") {
			name = m.Name
		}
	}
	return name
}

// checkOpen returns a finding if a network is closed to one of the containers. This host's own copy of the network says so,
// because a worker's word must not get it opened.
func (s *Survey) checkOpen(ctx context.Context, network string, ends ...doctor.Container) []api.Finding {
	// An unseen container is known from a record that this host has believed.
	i := slices.IndexFunc(ends, func(c doctor.Container) bool { return s.member(c.Host).IsWorker() && !c.Task && !c.Unseen })
	if i < 0 || s.containers == nil {
		return nil
	}

	n, err := s.containers.NetworkInspect(ctx, network, "", false)
	if err != nil || !api.ClosedToWorkers(n.Driver, n.Labels) {
		return nil
	}
	return doctor.ClosedNetwork(n.Name, ends[i], s.manager())
}

// neighbour describes a container of another host by the endpoints' records, which every member has. It looks only on the
// networks of from.
func (s *Survey) neighbour(from doctor.Container, ref string) (doctor.Container, error) {
	found := doctor.Container{Running: true, Unseen: true}
	id := ""
	for _, p := range from.Endpoints {
		for _, r := range s.containers.Records(p.Key) {
			named := r.Name == ref || len(ref) >= minPrefix && strings.HasPrefix(r.Container, ref)
			if !named || id != "" && r.Container != id {
				continue
			}

			at := doctor.Endpoint{Network: p.Network, ID: p.ID, Global: true, Plugin: p.Plugin, Addr: r.Address}
			if !at.Addr.IsValid() {
				at.Addr = r.Address6.WithZone("")
			}
			id, found.Name, found.Host = r.Container, untrusted.Word(r.Name), cluster.NameOf(s.cluster.Members(), string(r.Owner))
			found.Stack = untrusted.Word(r.Stack)
			found.Endpoints = append(found.Endpoints, at)
		}
	}

	if id == "" {
		return found, unseenError(fmt.Sprintf("%s is neither on this host nor on an overlay network of %s.", ref, from.Name))
	}
	return found, nil
}

// minPrefix is the shortest prefix of an ID that neighbour matches. A shorter one is more likely a name.
const minPrefix = 6

// fromHere connects from this worker to the ports. Only a manager can ask the hosts how far a connection came.
func (t *tracer) fromHere(ctx context.Context, traces []doctor.PortTrace) (err error) {
	for i := range traces {
		traces[i].Client = t.report.Self
	}

	for i, failure := range t.s.tracePorts(ctx, traces) {
		tr := traces[i]
		what := fmt.Sprintf("from %s to %s:%d", tr.Client, tr.Entry, tr.Port.Published)
		switch {
		case failure != nil:
			t.skip(what, failure.Error())
		case tr.Contact == doctor.Answered:
			t.step(what, "", nil)
		default:
			t.report.Steps = append(t.report.Steps, api.DoctorStep{What: what, Result: api.StepFailed, Detail: problem.AskManager.Code})
			err = unseenError(fmt.Sprintf("%s cannot connect to port %d of %s.", tr.Client, tr.Port.Published, tr.Entry))
		}
	}
	return err
}
