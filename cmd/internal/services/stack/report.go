package stack

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// What is kept of a failed replica's log, whose host may just have died.
const (
	lastLines  = "20"
	lastBytes  = 4 << 10
	logTimeout = 3 * time.Second
)

// toAPI returns a rollout as the API has it. Failures that before has are taken from there.
func (r *rollout) toAPI(before []api.ServiceProgress) (out []api.ServiceProgress) {
	for _, p := range r.services {
		v := api.ServiceProgress{Service: p.Spec.Name, Action: p.Action, Status: r.status(p), Begun: p.begun, Done: p.done}
		if was := find(before, func(was *api.ServiceProgress) bool { return was.Service == v.Service }); was != nil && p.failed != nil {
			v.Failure = was.Failure
		}
		out = append(out, v)
	}
	return out
}

// report brings a rollout's record up to date.
func (p *rolloutRunner) report(ctx context.Context, s *clusterState, record *api.StackRollout) {
	r, lines := p.rollout, phase(record)

	now := r.toAPI(*lines)
	for i, st := range r.services {
		if st.failed == nil {
			continue
		}
		if r.isOptional(st) {
			p.warnings = append(p.warnings, st.failed.Error())
		}
		if now[i].Failure == nil {
			now[i].Failure = p.describeFailure(ctx, s, st.failed)
		}
	}

	var removed []api.ServiceProgress
	for _, st := range p.plan.Plan {
		if st.Action == remove && s.service(st.Spec.Name) == nil {
			removed = append(removed, api.ServiceProgress{Service: st.Spec.Name, Action: remove, Status: "removed", Begun: true, Done: true})
		}
	}
	*lines = slices.Concat(removed, now)

	p.warnings = merged(nil, p.warnings)
	record.Warnings = merged(record.Warnings, p.warnings)
	record.Ready = record.State == api.ReleaseDeploying && r.isReady()
}

// merged appends the values that a list lacks.
func merged(list, more []string) []string {
	for _, v := range more {
		if !slices.Contains(list, v) {
			list = append(slices.Clip(list), v)
		}
	}
	return list
}

func (k *Stacks) describeFailure(ctx context.Context, s *clusterState, e *serviceError) *api.ServiceFailure {
	f := &api.ServiceFailure{Why: e.reason}
	if e.task != nil {
		f.Host, f.Log = s.node(e.task.NodeID).Description.Hostname, k.lastWords(ctx, *e.task)
	}
	return f
}

func (k *Stacks) lastWords(ctx context.Context, t swarm.Task) string {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()

	var log tail
	_ = k.Logs.Write(ctx, "", t.ID, api.LogsOptions{Stdout: true, Stderr: true, Tail: lastLines}, true, &log) // it may never have started
	return strings.ToValidUTF8(string(log), "\uFFFD")
}

// tail keeps the last bytes that are written to it.
type tail []byte

func (t *tail) Write(b []byte) (int, error) {
	if *t = append(*t, b...); len(*t) > lastBytes {
		*t = bytes.Clone((*t)[len(*t)-lastBytes:])
	}
	return len(b), nil
}
