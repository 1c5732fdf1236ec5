package control

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// ServiceCreate stores a new service. The leader creates its tasks asynchronously.
func (c *Control) ServiceCreate(ctx context.Context, spec swarm.ServiceSpec, o api.ServiceOptions) (swarm.ServiceCreateResponse, error) {
	c = c.takingAsAsked(&spec)
	fields := takeLabelFields(&spec)
	options := object.ParseOptions(spec.TaskTemplate)
	conds, err := c.Checker().prepare(ctx, &spec)
	if err == nil {
		err = check(&spec)
	}
	if err == nil {
		err = cmp.Or(c.Checker().checkRunnable(ctx, &spec, options, nil), checkAuth(o.RegistryAuth))
	}
	if err != nil {
		return swarm.ServiceCreateResponse{}, err
	}

	pinned, err := c.Pinner().pin(ctx, &spec, nil, o.RegistryAuth, o.Silence)
	if err != nil {
		return swarm.ServiceCreateResponse{}, err
	}

	now := time.Now().UTC()
	s := &object.Service{
		ID: object.NewID(), Created: now, Updated: now, Spec: spec, Options: options, Version: 1, Auth: o.RegistryAuth,
		Resolved: pinned.resolved, Inferred: pinned.inferred, Stopped: fields.stopped, PreStartOf: fields.preStartOf, StartDeferred: o.DefersStart,
	}
	if s.Scheduled() {
		s.Job = &swarm.JobStatus{}
	} else if isJob(&spec) {
		s.Job = &swarm.JobStatus{LastExecution: now}
	}

	if err := c.add(ctx, s, conds, o); err != nil {
		return swarm.ServiceCreateResponse{}, err
	}
	return swarm.ServiceCreateResponse{ID: s.ID, Warnings: append(pinned.warnings, c.warner().warnings(ctx, nil, s, true, o.Silence)...)}, nil
}

// add stores a new service unless it conflicts with another.
func (c *Control) add(ctx context.Context, s *object.Service, conds []store.Cond, o api.ServiceOptions) error {
	name := s.Spec.Name
	_, err := c.records().commit(ctx, "create service "+name, func(ctx context.Context, fresh bool) (store.Txn, error) {
		others, err := serviceKind.all(ctx, c.records(), fresh)
		if err != nil {
			return store.Txn{}, err
		}
		if err := c.Checker().fits(ctx, s, nil, others, fresh); err != nil {
			return store.Txn{}, err
		}
		if slices.ContainsFunc(others, func(other *object.Service) bool { return strings.EqualFold(other.Spec.Name, name) }) {
			return store.Txn{}, rpcError(alreadyExists, "name conflicts with an existing object: service %s already exists", name)
		}

		s.Serial = 1
		for _, other := range others {
			s.Serial = max(s.Serial, other.Serial+1)
		}
		bindings, err := c.Bindings().switchDirectories(ctx, nil, s, o, fresh)
		if err != nil {
			return store.Txn{}, err
		}
		txn, err := c.write(ctx, s, nil, others, append(bindings.If, conds...), fresh)
		txn.Then = append(txn.Then, bindings.Then...)
		return txn, err
	})
	return err
}

// ServiceUpdate replaces a service's spec, unless it has changed since the client read version. The leader's record of an
// update's progress is no such change.
func (c *Control) ServiceUpdate(
	ctx context.Context, ref string, version uint64, spec swarm.ServiceSpec, o api.ServiceOptions,
) (swarm.ServiceUpdateResponse, error) {
	c = c.takingAsAsked(&spec)
	fields := takeLabelFields(&spec)
	options := object.ParseOptions(spec.TaskTemplate)
	conds, err := c.Checker().prepare(ctx, &spec)
	if err != nil {
		return swarm.ServiceUpdateResponse{}, err
	}

	was, err := serviceKind.one(ctx, c.records(), ref)
	if err != nil {
		return swarm.ServiceUpdateResponse{}, err
	}

	keepSpelling(&spec.TaskTemplate, was.Spec.TaskTemplate)
	auth, err := authOf(was, o)
	if err != nil {
		return swarm.ServiceUpdateResponse{}, err
	}

	if !slices.Contains([]string{"", "none", "previous"}, o.Rollback) {
		return swarm.ServiceUpdateResponse{}, unclassed("unrecognized rollback option %s", o.Rollback)
	}
	if err := check(&spec); err != nil {
		return swarm.ServiceUpdateResponse{}, err
	}

	var pinned pinning
	var baseline verdict.Baseline
	if o.Rollback != "previous" {
		if err := c.Checker().checkRunnable(ctx, &spec, options, was); err != nil {
			return swarm.ServiceUpdateResponse{}, err
		}
		if pinned, err = c.Pinner().pin(ctx, &spec, was, auth, o.Silence); err != nil {
			return swarm.ServiceUpdateResponse{}, err
		}
		if err := c.checkImageVolumes(ctx, was, spec, o); err != nil {
			return swarm.ServiceUpdateResponse{}, err
		}
		baseline = c.baselineForUpdate(ctx, was, spec)
	}

	next := &object.Service{}
	replaces := false
	_, err = c.records().commit(ctx, "update service "+was.Spec.Name, func(ctx context.Context, fresh bool) (store.Txn, error) {
		others, err := serviceKind.all(ctx, c.records(), fresh)
		if err != nil {
			return store.Txn{}, err
		}
		i := slices.IndexFunc(others, func(o *object.Service) bool { return o.ID == was.ID })
		if i < 0 {
			return store.Txn{}, notFound("service", ref)
		}
		was = others[i]
		others = slices.Delete(others, i, i+1)

		requested := change{spec: spec, options: options, auth: auth, resolved: pinned.resolved, inferred: pinned.inferred, baseline: baseline}
		requested.startsStopped = o.StartStopped
		requested.stopsOrStarts = fields.stopped != was.Stopped
		requested.defersStart = o.DefersStart
		requested.preStartOf = fields.preStartOf
		// An update that has failed goes back at the pace of its RollbackConfig.
		if o.UndoesRollout && verdict.IsPaused(was.Update) {
			requested.rollback = "update rolled back with its stack"
		}
		if o.Rollback == "previous" {
			if was.Previous == nil {
				return store.Txn{}, rpcError(failedPrecondition, "service %s does not have a previous spec", was.ID)
			}
			requested = change{spec: *was.Previous, auth: was.PreviousAuth, resolved: was.Resolved, inferred: was.PreviousInferred}
			requested.rollback = "manually requested rollback"
			requested.preStartOf = was.PreStartOf
			requested.options = object.ParseOptions(requested.spec.TaskTemplate)
			if conds, err = c.Checker().networks(ctx, &requested.spec); err != nil {
				return store.Txn{}, err
			}
			if _, err := c.Checker().checkOptions(ctx, &requested.spec, requested.options); err != nil {
				return store.Txn{}, err
			}
		}

		next, replaces = requested.apply(was, time.Now().UTC())
		if c.undoing {
			next.Previous, next.PreviousAuth = nil, ""
			next.Abandoned = was.Abandoned // a rollback would go back to before the failed release
		}
		if err := c.Checker().fits(ctx, next, was, others, fresh); err != nil {
			return store.Txn{}, err
		}

		if err := sameKind(&was.Spec, &spec); err != nil {
			return store.Txn{}, err
		}
		if !was.SameSpecAt(store.Revision(version)) {
			return store.Txn{}, outOfSequence()
		}
		bindings, err := c.Bindings().switchDirectories(ctx, was, next, o, fresh)
		if err != nil {
			return store.Txn{}, err
		}
		txn, err := c.write(ctx, next, was, others, append(bindings.If, conds...), fresh)
		txn.Then = append(txn.Then, bindings.Then...)
		if err == nil && o.StartStopped {
			err = c.startStopped(ctx, &txn, next, fresh)
		}
		return txn, err
	})
	if err != nil {
		return swarm.ServiceUpdateResponse{}, err
	}

	return swarm.ServiceUpdateResponse{Warnings: append(pinned.warnings, c.warner().warnings(ctx, was, next, replaces, o.Silence)...)}, nil
}

// change is a requested update or rollback.
type change struct {
	spec     swarm.ServiceSpec
	options  object.Options
	auth     string
	resolved string
	inferred []swarm.Platform
	baseline verdict.Baseline
	rollback string // the status message if spec is an earlier spec, or ""

	preStartOf string

	stopsOrStarts bool // Stopped changes
	startsStopped bool // see api.ServiceOptions.StartStopped
	defersStart   bool // see api.ServiceOptions.DefersStart
}

// apply returns the updated service, and whether its tasks must be replaced. It resets the update status in the same
// write, so that a waiting client does not mistake the previous update's completion for this one's.
func (c change) apply(was *object.Service, now time.Time) (next *object.Service, replaces bool) {
	s := *was
	s.Spec, s.Options, s.Auth, s.Resolved, s.Inferred = c.spec, c.options, c.auth, c.resolved, c.inferred
	s.Version, s.Updated = was.Version+1, now
	s.StartDeferred, s.PreStartOf = c.defersStart, c.preStartOf
	if c.stopsOrStarts {
		s.Stopped = !was.Stopped
	}
	onlyStopsOrStarts := (c.stopsOrStarts || c.startsStopped && was.Job == nil) && sameJSON(was.Spec, c.spec)
	if c.rollback == "" && onlyStopsOrStarts { // that is nothing to roll back, and no reason to run a job again
		return &s, false
	}

	s.Baseline = c.requiredRoutes()
	s.Previous, s.PreviousAuth, s.PreviousEndpoint = &was.Spec, was.Auth, &was.Endpoint
	s.Abandoned, s.BeforeContent = nil, nil
	s.PreviousInferred = append([]swarm.Platform{}, was.Inferred...)
	if was.Job != nil && !s.Scheduled() {
		s.Runs = object.Runs{}
		s.Job = &swarm.JobStatus{JobIteration: swarm.Version{Index: was.Job.JobIteration.Index + 1}, LastExecution: now}
	}

	replaces = replacesTasks(was.Spec, s.Spec)
	switch {
	case was.Job != nil: // its tasks are not replaced one by one, so nothing would ever complete this
		s.Update = nil
	case c.rollback != "":
		s.Update = &swarm.UpdateStatus{State: swarm.UpdateStateRollbackStarted, StartedAt: &now, Message: c.rollback}
	case replaces || unfinished(was.Update):
		s.Update = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating, StartedAt: &now, Message: "update in progress"}
	default:
		s.Update = nil
	}
	return &s, replaces
}

func replacesTasks(was, now swarm.ServiceSpec) bool {
	return !sameJSON(was.TaskTemplate, now.TaskTemplate) || !sameJSON(was.EndpointSpec, now.EndpointSpec)
}

// unfinished reports whether an update has left tasks of an older spec.
func unfinished(u *swarm.UpdateStatus) bool {
	return u != nil && u.State != swarm.UpdateStateCompleted && u.State != swarm.UpdateStateRollbackCompleted
}

// sameJSON compares two values by their JSON, which omits empty fields.
func sameJSON(a, b any) bool {
	x, err := json.Marshal(a)
	y, err2 := json.Marshal(b)
	return err == nil && err2 == nil && bytes.Equal(x, y)
}

// sameKind rejects changes of a service's mode or name.
func sameKind(was, now *swarm.ServiceSpec) error {
	if api.Scheduled(now) && !isJob(was) {
		return invalid("service %s is not a job, and a service's mode cannot change: `minictl service rm %[1]s`, and create it with the schedule",
			was.Name)
	}
	if mode(was) != mode(now) {
		return rpcError(unimplemented, "service mode change is not allowed")
	}
	if was.Name != now.Name {
		return rpcError(unimplemented, "renaming services is not supported")
	}
	return nil
}

// mode returns docker's name for a service's mode.
func mode(s *swarm.ServiceSpec) string {
	switch {
	case s.Mode.Global != nil:
		return "global"
	case s.Mode.ReplicatedJob != nil:
		return "replicated-job"
	case s.Mode.GlobalJob != nil:
		return "global-job"
	}
	return "replicated"
}

// authOf returns the registry credentials after an update. They are kept unless the update supplies new ones.
func authOf(was *object.Service, o api.ServiceOptions) (string, error) {
	switch {
	case o.RegistryAuth != "":
		return o.RegistryAuth, checkAuth(o.RegistryAuth)
	case o.RegistryAuthFrom == "" || o.RegistryAuthFrom == string(swarm.RegistryAuthFromSpec):
		return was.Auth, nil
	case o.RegistryAuthFrom != string(swarm.RegistryAuthFromPreviousSpec):
		return "", unclassed("unsupported registryAuthFrom value")
	case was.Previous == nil:
		return "", unclassed("service does not have a previous spec")
	}
	return was.PreviousAuth, nil
}

// ServiceRebalance asks the leader to spread a service's replicas over the hosts again.
func (c *Control) ServiceRebalance(ctx context.Context, ref string) error {
	s, err := serviceKind.one(ctx, c.records(), ref)
	if err != nil {
		return err
	}
	if s.Spec.Mode.Replicated == nil {
		return invalid("service %s is %s: only the replicas of a replicated service can be spread again", s.Spec.Name, mode(&s.Spec))
	}

	return c.records().requestOfLeader(ctx, "rebalance service "+s.Spec.Name, s.ID, func(s *object.Service) { s.Rebalance = true })
}

// ServiceRemove removes a service. It marks the tasks for removal in the same write, so that an immediate network
// removal can see that they are ending.
func (c *Control) ServiceRemove(ctx context.Context, ref string) error {
	s, err := serviceKind.one(ctx, c.records(), ref)
	if err != nil {
		return err
	}

	_, err = c.records().commit(ctx, "remove service "+s.Spec.Name, func(ctx context.Context, fresh bool) (store.Txn, error) {
		now, exists, err := store.Get(ctx, c.Store, object.KeyService+s.ID, fresh)
		if err != nil {
			return store.Txn{}, c.Cluster.Explain("remove service "+s.Spec.Name, err)
		}
		if !exists {
			return store.Txn{}, notFound("service", ref)
		}
		tasks, err := taskKind.all(ctx, c.records(), fresh)
		if err != nil {
			return store.Txn{}, err
		}

		txn := store.Txn{If: []store.Cond{{Key: now.Key, Rev: now.Rev}}, Then: []store.Op{{Key: now.Key, Delete: true}}}

		size := 0
		for _, t := range tasks {
			if t.Service != s.ID || t.Desired == swarm.TaskStateRemove {
				continue
			}
			if size > store.MaxTxn/2 {
				break // the leader marks the rest
			}

			marked := *t
			marked.Desired = swarm.TaskStateRemove
			op, err := object.Put(object.KeyTask+t.ID, &marked)
			if err != nil {
				return store.Txn{}, err
			}

			txn.If = append(txn.If, store.Cond{Key: op.Key, Rev: t.Rev})
			txn.Then = append(txn.Then, op)
			size += len(op.Value)
		}
		return txn, nil
	})
	return err
}

// networksOf returns the IDs of a service's cluster networks.
func networksOf(s *swarm.ServiceSpec) (ids []string) {
	for _, n := range s.TaskTemplate.Networks {
		if n.Target != network.NetworkHost && n.Target != network.NetworkBridge {
			ids = append(ids, n.Target)
		}
	}
	return ids
}

// overlaysOf returns the IDs of the networks on which a service has addresses. It refuses a plugin's network.
func overlaysOf(ctx context.Context, cluster Cluster, s *swarm.ServiceSpec) ([]string, error) {
	ids := networksOf(s)
	err := cluster.ServiceNetworks(ctx, func(all []object.Network) error {
		for _, n := range all {
			if why := n.Refusal(s); why != "" && slices.Contains(ids, n.ID) {
				return unsupported("%s", why)
			}
			ids = slices.DeleteFunc(ids, func(id string) bool { return n.PerHost && n.ID == id })
		}
		return nil
	})
	return ids, err
}

// write seals the service's credentials, claims its routes and names, assigns its ports and virtual IPs, and returns the transaction
// that stores it. was is nil for a new service.
func (c *Control) write(
	ctx context.Context, s, was *object.Service, others []*object.Service, conds []store.Cond, fresh bool,
) (store.Txn, error) {
	txn, err := c.RouteClaims().claimRoutes(ctx, s, was, others, fresh)
	if err != nil {
		return store.Txn{}, err
	}
	if err := c.Credentials().sealAuth(s); err != nil {
		return store.Txn{}, err
	}
	c.claimNames(s, was, others)

	var ports []api.ServicePort
	if was != nil {
		ports = was.Endpoint.Ports
	}

	e := object.Endpoint{Spec: swarm.EndpointSpec{Mode: swarm.ResolutionModeVIP}}
	if spec := s.Spec.EndpointSpec; spec != nil {
		e.Spec = *spec
		if e.Ports, err = choosePorts(spec.Ports, ports, boundPorts(s), others); err != nil {
			return store.Txn{}, err
		}
	}

	txn.If = append(txn.If, conds...)
	if e.Spec.Mode == swarm.ResolutionModeVIP {
		overlays, err := overlaysOf(ctx, c.Cluster, &s.Spec)
		if err != nil {
			return store.Txn{}, err
		}

		for _, id := range overlays {
			addrs, take, err := c.Addresses.ServiceAddresses(ctx, id, s)
			if err != nil {
				return store.Txn{}, fmt.Errorf("choose an address for service %s: %w", s.Spec.Name, err)
			}
			txn.If, txn.Then = append(txn.If, take.If...), append(txn.Then, take.Then...)
			for _, a := range addrs {
				e.VirtualIPs = append(e.VirtualIPs, swarm.EndpointVirtualIP{NetworkID: id, Addr: a})
			}
		}
	}
	s.Endpoint = e
	s.PreviousEndpoint = withReplacedVIPs(s.PreviousEndpoint, e)

	op, err := object.Put(object.KeyService+s.ID, s)
	txn.If, txn.Then = append(txn.If, store.Cond{Key: op.Key, Rev: s.Rev}), append(txn.Then, op)
	return txn, err
}

// withReplacedVIPs returns previous, with the virtual IPs that current has on the same networks. The two differ if a virtual IP has
// become the replica's fixed address, and a rollback must not return to that. previous may be nil.
func withReplacedVIPs(previous *object.Endpoint, current object.Endpoint) *object.Endpoint {
	if previous == nil {
		return nil
	}

	updated := *previous
	updated.VirtualIPs = slices.Clone(previous.VirtualIPs)
	for i, old := range updated.VirtualIPs {
		for _, vip := range current.VirtualIPs {
			if vip.NetworkID == old.NetworkID && vip.Addr.Addr().Is4() == old.Addr.Addr().Is4() {
				updated.VirtualIPs[i] = vip
			}
		}
	}
	return &updated
}
