package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
	"github.com/minictl/minictl/cmd/internal/services/projecthost"
	"github.com/minictl/minictl/cmd/internal/services/stack/limits"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// This file tells a deploy on which host its project runs; see package projecthost.

// keyLastPlaced holds the name of the project that has last got its first host. Only the key's revision matters: it keeps two new
// projects from each choosing a host without counting the other.
const keyLastPlaced = "stack-last-placed"

// StackHost returns the host of a project. It chooses one for a new project, and records that in the stack's claim if req has its token.
func (s *Stacks) StackHost(ctx context.Context, name string, req api.StackHostRequest) (api.StackHost, error) {
	if err := validateStackName(name); err != nil {
		return api.StackHost{}, err
	}
	var services []*object.Service
	for _, spec := range req.Services {
		if planning.IsMalformed(api.ReleaseService{Spec: spec}) {
			return api.StackHost{}, apierror.Invalid("invalid service %.80q: it needs a container", spec.Name)
		}
		services = append(services, planning.ServiceFromSpec(spec))
	}

	var response api.StackHost
	err := s.records().Update(ctx, "deploy "+name, func(ctx context.Context) (store.Txn, error) {
		// This read also brings the local copy of the store up to date.
		last, _, err := store.Get(ctx, s.store(), keyLastPlaced, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, err
		}
		cluster, err := s.loadProjects(ctx)
		if err != nil {
			return store.Txn{}, err
		}

		if slices.ContainsFunc(cluster.Services, func(service *object.Service) bool { return projecthost.ProjectOf(service) == name }) {
			host, _ := cluster.HostOf(name)
			response.Host = host.Name()
			return store.Txn{}, nil
		}
		host, _ := cluster.FirstHost(name, services, req.Builder)
		response.Host = host.Name()
		if req.Token == "" {
			return store.Txn{}, nil
		}

		claim, unchanged, err := s.records().LoadClaim(ctx, name)
		if err != nil {
			return store.Txn{}, err
		}
		if claim.Token != req.Token {
			return store.Txn{}, records.Refusal{Err: errClaimLost}
		}
		claim.Host = response.Host
		txn, err := store.JSONTxn([]store.Cond{unchanged, {Key: keyLastPlaced, Rev: last.Rev}}, map[string]any{unchanged.Key: claim})
		txn.Then = append(txn.Then, store.Op{Key: keyLastPlaced, Value: []byte(strconv.Quote(name))})
		return txn, err
	})
	return response, err
}

// loadProjects reads what the hosts of projects depend on. A new project's host is first in its claim, then in its record, and then in
// its tasks. Reading in that order misses none.
func (s *Stacks) loadProjects(ctx context.Context) (projecthost.Cluster, error) {
	claims, err := object.Claims(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return projecthost.Cluster{}, err
	}
	stacks, err := object.Stacks(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return projecthost.Cluster{}, err
	}
	state, err := s.loadOrchestratorState(ctx)
	if err != nil {
		return projecthost.Cluster{}, err
	}

	starting := map[string]string{}
	for name, claim := range claims {
		starting[name] = claim.Host
	}
	for _, stack := range stacks {
		if stack.Current() == nil && stack.HasActiveRollout() {
			starting[stack.Name] = stack.FirstHost
		}
	}
	return projecthost.Cluster{
		Nodes: state.Nodes, Services: state.Services, Tasks: slices.Values(state.Tasks), Stack: state.Stack, Starting: starting,
		Data: volumebinding.New(volumebinding.State{Services: state.Services, Nodes: state.Nodes, Bindings: state.Bindings, Now: state.Now}),
	}, nil
}

// loadOrchestratorState reads what the leader places replicas by, from this host's copy of the store.
func (s *Stacks) loadOrchestratorState(ctx context.Context) (orchestrate.State, error) {
	hosts, err := s.Services.Cluster.ServiceNodes(ctx)
	if err != nil {
		return orchestrate.State{}, err
	}
	view, err := object.ReadView(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return orchestrate.State{}, err
	}
	return orchestrate.State{
		Services: slices.Collect(maps.Values(view.Services)),
		Tasks:    slices.Collect(maps.Values(view.Tasks)),
		Bindings: slices.Collect(maps.Values(view.Bindings)),
		Nodes:    view.Nodes(hosts),
		Settings: view.Settings,
		Now:      time.Now().UTC(),
		Stack:    func(name string) api.Stack { return object.LocalStack(ctx, s.store(), name) },
	}, nil
}

// forecastHosts returns api.StackPlan.Host for a deployment, and a note for each service that would wait for a host, or run apart from
// the rest of its project. steps are the deployment's, with their images' platforms.
func (s *Stacks) forecastHosts(ctx context.Context, d *planning.Deployment, steps planning.Plan) (host string, notes []string, err error) {
	if !steps.HasChanges() {
		return "", nil, nil
	}
	state, err := s.loadOrchestratorState(ctx)
	if err != nil {
		return "", nil, err
	}

	record := d.History.Stack.Stack
	record.StackSite = d.Target.Release.StackSite
	record.Releases = append(slices.Clip(record.Releases), api.Release{State: api.ReleaseDeploying})
	if record.Policy, err = object.LocalPolicy(ctx, s.store(), d.State.Name); err != nil {
		return "", nil, err
	}
	stored := state.Stack
	state.Stack = func(name string) api.Stack {
		if name == record.Name {
			return record
		}
		return api.Stack{Policy: stored(name).Policy}
	}
	state.Services = steps.ForecastServices(state.Services, state.Now)

	layout := orchestrate.ForecastLayout(state, record.Name)
	for _, waiting := range layout.Waiting {
		if step := steps.Step(waiting.Service); step != nil && !step.IsUnchanged() && !step.DefersStart {
			notes = append(notes, fmt.Sprintf("a replica of %s would wait, and so fail the deploy: %s", waiting.Service, waiting.Why))
		}
	}
	notes = append(notes, limits.Shortfalls(record.Name, record.Policy.Limits, layout.Reserved)...)
	if len(state.Nodes) < 2 || !layout.Changes || len(layout.Together) == 0 {
		return "", notes, nil
	}

	for _, apart := range layout.Apart {
		notes = append(notes, fmt.Sprintf("%s is split: %s runs on %s, apart from %s on %s, because %s",
			record.Name, apart.Service, strings.Join(apart.Hosts, ", "), strings.Join(layout.Together, ", "), layout.Host, apart.Why))
	}
	if isFirstDeploy := d.History.Current() == nil; isFirstDeploy || layout.Moves {
		host = layout.Host
	}
	return host, notes, nil
}
