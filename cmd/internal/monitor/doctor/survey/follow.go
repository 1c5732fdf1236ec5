package survey

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// follow traces a packet to a container or a service. Without a source, it traces to a route, or to the service's published ports.
func (t *tracer) follow(ctx context.Context) error {
	if t.req.From == "" && doctor.IsAddress(t.req.To) {
		return t.toSite(ctx)
	}

	to, port, err := target(t.req.To)
	switch {
	case err != nil:
		return err
	case to == "":
		return fmt.Errorf("from %s to where? name a second container or a service: %w", t.req.From, errdefs.ErrInvalidArgument)
	case t.req.From == "":
		return t.toPublished(ctx, to, port)
	}

	// At both ends every name comes before an ID, because a name like db is also the start of some containers' IDs.
	tr := doctor.Trace{Port: port}
	onWorker := t.s.cluster.Self().IsWorker()
	if tr.From, tr.Unanswered = t.s.find(ctx, t.req.From); !tr.From.Named(t.req.From) {
		service, ok := t.s.findService(ctx, t.req.From)
		if ok && !t.checkReplicas(service) {
			return nil
		}

		usable := slices.IndexFunc(service.Replicas, func(r doctor.Replica) bool { return !onWorker || r.Host == t.report.Self })
		switch {
		case usable >= 0:
			if tr.From, err = t.s.inspectReplica(ctx, service.Replicas[usable]); err != nil {
				return err
			}
		case onWorker && (ok || tr.From.Host == ""):
			return unseenError(t.req.From + " does not run on this host.")
		}
	}

	name, direct := strings.CutPrefix(to, "tasks.")
	if service, ok := t.s.findService(ctx, t.serviceMeant(name, tr.From)); ok {
		if direct {
			service.VIPs = nil
		}
		tr.To.Name = to
		return t.toService(ctx, tr, service)
	}

	if tr.To, _ = t.s.find(ctx, to); onWorker && !tr.To.Named(to) && tr.From.Running {
		switch other, err := t.s.neighbour(tr.From, to); {
		case err != nil && tr.To.Host == "":
			return err
		case tr.To.Host == "" || other.Named(to):
			tr.To = other
		}
	}
	return t.toContainer(ctx, tr, t.req.To)
}

// toContainer traces a packet from one container to another, which the report calls name.
func (t *tracer) toContainer(ctx context.Context, tr doctor.Trace, name string) (err error) {
	dst, _ := tr.Destination()
	if !t.step("shared network", dst.Describe(), tr.CheckSetup()) {
		return nil
	}
	if dst.Plugin != "" {
		return t.overPlugin(ctx, tr, dst, name)
	}

	if tr.From.Host != tr.To.Host {
		if closed := t.s.checkOpen(ctx, dst.ID, tr.From, tr.To); len(closed) > 0 {
			t.step("from "+t.req.From+" to "+name, "", closed)
			return nil
		}

		facts, err := t.hosts()
		if err != nil || !t.step("from "+tr.From.Host+" to "+tr.To.Host, "", broken(facts.Between(tr.From.Host, tr.To.Host))) {
			return err
		}
	}

	if tr.Attempt, err = t.s.requestAttempt(ctx, tr); err != nil {
		return err
	}
	if !tr.Attempt.Pings && tr.Attempt.Row == "" && dst.Global && tr.From.Host != tr.To.Host && !tr.To.Unseen {
		// The requests may arrive while the replies are lost.
		if back, err := t.s.requestAttempt(ctx, doctor.Trace{From: tr.To, To: tr.From}); err == nil {
			tr.ReturnRow = back.Row
		}
	}

	t.step("from "+t.req.From+" to "+name, dst.Addr.String(), tr.CheckDelivery())
	return nil
}

// overPlugin traces across a plugin's network. The packets take none of our paths, so the hosts are surveyed only to explain a loss.
func (t *tracer) overPlugin(ctx context.Context, tr doctor.Trace, dst doctor.Endpoint, name string) (err error) {
	tr.Attempt, err = t.s.requestAttempt(ctx, tr)
	if _, worker := t.s.worker(t.s.member(tr.To.Host).ID); worker && errdefs.IsPermissionDenied(err) { // see covers
		t.skip("from "+t.req.From+" to "+name, fmt.Sprintf("only the worker %s says that the address is on this network; "+
			"try: minictl --node %s exec %s ping %s", tr.To.Host, tr.From.Host, tr.From.Name, dst.Addr))
		return nil
	}
	if err != nil {
		return err
	}

	found := tr.CheckDelivery()
	if len(found) > 0 && (problem.PluginPath.Is(found[0]) || problem.NoName.Is(found[0])) {
		facts, err := t.hosts()
		if err != nil {
			return err
		}
		if causes := tr.CheckPluginHosts(facts); len(causes) > 0 {
			found = causes
		}
	}

	t.step("from "+t.req.From+" to "+name, dst.Addr.String(), found)
	return nil
}

// requestAttempt asks the host of the source container to probe the destination.
func (s *Survey) requestAttempt(ctx context.Context, tr doctor.Trace) (doctor.Attempt, error) {
	req := attemptRequest{From: tr.From.Name, To: tr.To.Name, Port: tr.Port}
	req.At, _ = tr.Destination()
	if tr.From.Host != tr.To.Host {
		req.Host, req.Node = s.member(tr.To.Host).DataPath, tr.To.Host
	}

	host := s.member(tr.From.Host).ID
	a, err := ask(ctx, s, callAttempt, host, req)
	if _, is := s.worker(host); is {
		a = a.FromWorker()
	}
	return a, err
}

// member returns the member with the given name, or the zero Member if it has just left.
func (s *Survey) member(name string) (found cluster.Member) {
	for _, m := range s.cluster.Members() {
		if m.Name == name {
			found = m
		}
	}
	return found
}

// target parses NAME or NAME:PORT.
func target(s string) (name string, port uint16, err error) {
	name, number, found := strings.Cut(s, ":")
	if !found {
		return s, 0, nil
	}
	p, err := strconv.ParseUint(number, 10, 16)
	if err != nil || p == 0 {
		return "", 0, fmt.Errorf("%s: %q is not a port number: %w", s, number, errdefs.ErrInvalidArgument)
	}
	return name, uint16(p), nil
}
