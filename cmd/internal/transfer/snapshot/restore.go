package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// restoration is the plan of a restore.
type restoration struct {
	copy                 object.Snapshot
	names                []string    // of its volumes, sorted
	keeper, home, target object.Node // home has the present data; it may have left the cluster, or be the zero Node
}

// VolumeRestorePlan says what a restore would do.
func (c *Coordinator) VolumeRestorePlan(ctx context.Context, req api.VolumeRestoreRequest) (api.VolumeRestorePlan, error) {
	v, r, err := c.planRestore(ctx, req)
	if err != nil {
		return api.VolumeRestorePlan{}, err
	}

	p := api.VolumeRestorePlan{Copy: r.copy.VolumeCopy, To: r.target.Name(), Home: r.home.Name(), Lost: max(0, time.Since(r.copy.Time))}
	for _, replica := range v.replicas(r) {
		p.Replicas = append(p.Replicas, replica.String())
	}
	return p, nil
}

func (c *Coordinator) planRestore(ctx context.Context, req api.VolumeRestoreRequest) (v *view, r restoration, err error) {
	if err := c.cfg.Cluster.Require(node.FeatureVolumeSnapshots, "a restore of a volume"); err != nil {
		return nil, r, err
	}
	if v, err = c.find(ctx, &req.CopyRef, true); err != nil {
		return nil, r, err
	}

	var to object.Node
	if req.To != "" {
		if to, err = c.resolve(ctx, v, req.To); err != nil {
			return nil, r, err
		}
	}
	if r, err = v.restoration(req.CopyRef, to); err == nil && req.With != nil && !slices.Equal(req.With, r.copy.With) {
		err = apierror.Conflict("the copy on %s now has other volumes than those that were confirmed", r.keeper.Name())
	}
	if err == nil && ready(r.home) {
		if _, err = ask(ctx, c, callUsers, r.home, r.names); err != nil {
			err = fmt.Errorf("cannot replace %s on %s: %w", list(r.names), r.home.Name(), err)
		}
	}
	return v, r, err
}

// restoration plans a restore. to may be the zero Node.
func (v *view) restoration(ref api.CopyRef, to object.Node) (r restoration, err error) {
	if r.copy, err = v.choose(ref); err != nil {
		return r, err
	}

	r.names = slices.Sorted(slices.Values(append([]string{r.copy.Volume}, r.copy.With...)))
	r.keeper, _ = v.node(r.copy.Host)
	r.home = v.home(r.copy)

	switch source, _ := v.node(r.copy.Source); {
	case to.ID != "":
		r.target = to
	case ready(r.home):
		r.target = r.home
	case r.home.ID == "" && ready(source) && !source.Worker:
		r.target = source
	default:
		r.target = r.keeper
	}

	if err := v.accepts(r); err != nil {
		return r, fmt.Errorf("cannot restore %s to %s: %w", list(r.names), r.target.Name(), err)
	}
	return r, nil
}

// home returns the host of the data that a copy would replace: its volume in any generation, or else the one that has taken its place.
func (v *view) home(k object.Snapshot) object.Node {
	namesakes := filter(v.bindings, func(b *object.Binding) bool { return b.Volume == k.Volume && v.services[b.Service] != nil })
	if slices.ContainsFunc(namesakes, func(b *object.Binding) bool { return b.Node != namesakes[0].Node }) {
		namesakes = nil
	}

	ofBinding := func(b *object.Binding) object.Node {
		n, member := v.node(b.Node)
		if !member {
			n.Description.Hostname = b.Host
		}
		return n
	}

	if bound := v.boundTo(dataOf(k)); len(bound) > 0 {
		return ofBinding(bound[0])
	}
	if same := filter(v.sites(), func(s site) bool { return s.data() == dataOf(k) }); len(same) > 0 && len(namesakes) == 0 {
		return slices.MaxFunc(same, func(a, b site) int { return volume.CompareGenerations(a.ID, b.ID) }).node
	}
	if len(namesakes) > 0 {
		return ofBinding(namesakes[0])
	}
	if there := filter(v.sites(), func(s site) bool { return s.Name == k.Volume && s.node.Name() == k.Source }); len(there) > 0 {
		return there[0].node
	}
	return object.Node{}
}

// users returns the bindings that a restore changes.
func (r restoration) users(bindings []*object.Binding) []*object.Binding {
	return filter(bindings, func(b *object.Binding) bool { return b.Node == r.home.ID && slices.Contains(r.names, b.Volume) })
}

// replicas returns those of existing services that a restore concerns.
func (v *view) replicas(r restoration) (all []object.Replica) {
	for _, b := range r.users(v.bindings) {
		if v.services[b.Service] != nil && !slices.Contains(all, b.Replica) {
			all = append(all, b.Replica)
		}
	}
	return all
}

// accepts returns an error unless the target can take the volumes and their replicas.
func (v *view) accepts(r restoration) error {
	users := r.users(v.bindings)
	if !ready(r.target) {
		return apierror.Unavailable("it is down: choose another host with --to")
	}
	if s := v.excluded(r.keeper, users); s != nil && r.keeper.Worker && r.keeper.ID != r.home.ID {
		return apierror.Forbidden("the copy is on a worker that the constraints of service %s exclude, so its files cannot be trusted: "+
			"check them with minictl volume export --copy", s.Spec.Name)
	}
	if r.target.ID == r.home.ID {
		return nil
	}

	// If the constraints name only the lost host, they can be changed afterwards: a deploy needs the data to be there.
	fits := func(n object.Node) bool { return ready(n) && v.excluded(n, users) == nil }
	if s := v.excluded(r.target, users); s != nil && (r.target.Worker || slices.ContainsFunc(v.nodes, fits)) {
		return apierror.Conflict("a constraint of service %s excludes it: choose another host with --to, or first run %s", s.Spec.Name, release(s, r.target))
	}

	// Likewise the image, if only the lost host had its processor.
	runs := func(n object.Node) bool { return fits(n) && v.foreign(n, users) == nil }
	if s := v.foreign(r.target, users); s != nil && slices.ContainsFunc(v.nodes, runs) {
		return apierror.Conflict("the image of service %s is not for its processor: choose another host with --to", s.Spec.Name)
	}
	if i := slices.IndexFunc(users, func(b *object.Binding) bool { return b.Global != "" }); i >= 0 {
		return apierror.Conflict("service %s is global, and has a volume of its own on each host: use minictl volume export --copy", users[i].Service)
	}

	for _, name := range r.names {
		c, exists := r.target.Volume(name)
		if exists && c.MovedTo == "" && !r.resumes() {
			return apierror.Conflict("it has another volume named %s: remove that, or choose another host with --to", name)
		}
	}
	return nil
}

// release returns the command that lets a service run on a node.
func release(s *object.Service, n object.Node) string {
	command := "minictl service update"
	for _, c := range s.Spec.TaskTemplate.Placement.Constraints {
		if !schedule.Meets([]string{c}, n) {
			command += " --constraint-rm '" + c + "'"
		}
	}
	return command + " " + s.Spec.Name
}

// resumes reports whether the target has the copy's volume already, as after a restore that was interrupted at its end.
func (r restoration) resumes() bool {
	c, _ := r.target.Volume(r.copy.Volume)
	return (site{r.target, c}).data() == dataOf(r.copy)
}

// nextGeneration returns an identity that supersedes all that are known of a volume's data.
func (v *view) nextGeneration(r volume.Volume) string {
	var known []string
	for _, b := range v.bindings {
		known = append(known, b.ID)
	}
	for _, n := range v.nodes {
		c, _ := n.Volume(r.Name)
		known = append(known, c.ID)
		for _, k := range n.Snapshots {
			known = append(known, k.InstanceID)
		}
	}
	return volume.NextGeneration(r.ID, known...)
}

// VolumeRestore puts a copy into service. If ctx ends before the volumes are swapped, nothing changes.
func (c *Coordinator) VolumeRestore(ctx context.Context, req api.VolumeRestoreRequest, p api.Progress) error {
	v, r, err := c.planRestore(ctx, req)
	if err != nil {
		return err
	}

	s := c.newSession(ctx, p)
	defer s.close()

	s.say("Restoring %s to %s, from the copy of %s on %s", list(r.names), r.target.Name(), r.copy.Time.Format(time.RFC3339), r.keeper.Name())
	id := state.NewID()
	restored, err := s.prepare(v, r, id)
	if err != nil {
		return fmt.Errorf("cannot restore %s to %s: %w; nothing has changed", list(r.names), r.target.Name(), err)
	}

	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*callTimeout)
	defer cancel()

	if _, err = ask(last, c, callSwap, r.target, step{ID: id}); err == nil {
		failpoint.Reach("restore-swapped")
		err = c.explain("bind the replicas", c.rebind(last, r, restored))
	}
	if err != nil {
		return fmt.Errorf("the restore of %s to %s was interrupted at its end: %w; repeat it with --at %.12s", list(r.names), r.target.Name(), err, r.copy.ID)
	}
	s.close()

	if waits := v.excluded(r.target, r.users(v.bindings)); waits == nil {
		s.awaitReplicas(ctx, v.replicas(r), restored)
	} else {
		s.say("Warning: service %s waits, because its constraints exclude %s. Run %s", waits.Spec.Name, r.target.Name(), release(waits, r.target))
		if waits.Spec.Labels[api.LabelStack] != "" {
			s.say("Or deploy its stack again: with other constraints in its files, or if that host was its home, with minictl deploy --home %s", r.target.Name())
		}
	}
	s.say("Restored %s to %s.", list(r.names), r.target.Name())
	return nil
}

// prepare takes a restore as far as the swap, and returns the records of the restored volumes.
func (s *session) prepare(v *view, r restoration, id string) ([]volume.Volume, error) {
	lent, err := give(s, streamLend, r.keeper, lendOrder{order{id, r.target.ID}, r.copy.ID})
	if err != nil {
		return nil, err
	}
	if !slices.Equal(namesOf(lent.Volumes), r.names) {
		return nil, apierror.Conflict("the copy on %s has other volumes than it was said to", r.keeper.Name())
	}

	o := restoreOrder{order: order{id, r.keeper.ID}, Volumes: lent.Volumes, Size: lent.Size}
	for i := range o.Volumes {
		o.Volumes[i].ID = v.nextGeneration(o.Volumes[i])
	}
	for _, replica := range v.replicas(r) {
		o.Grace = max(o.Grace, (&object.Task{Spec: v.services[replica.Service].Spec.TaskTemplate}).Grace())
	}
	if _, err := give(s, streamRestore, r.target, o); err != nil {
		return nil, err
	}

	j := job{source: r.target, keeper: r.keeper, names: r.names, restore: id}
	if j.MaxPause = api.LongestPause; r.keeper.Worker { // what has been written since is not for it
		j.keeper = r.target
	}
	saved, err := s.copy(v, j)
	if err == nil && len(saved.names) > 0 {
		s.say("The data that it replaces is kept on %s as the copy %.12s.", j.keeper.Name(), saved.id)
	}
	return o.Volumes, err
}

// rebind points the replicas at the restored volumes.
func (c *Coordinator) rebind(ctx context.Context, r restoration, restored []volume.Volume) error {
	_, err := store.Update(ctx, c.cfg.Store, func() (t store.Txn, _ error) {
		bindings, err := object.Bindings(ctx, c.cfg.Store, true)
		if err != nil {
			return t, err
		}

		for _, b := range r.users(bindings) {
			b.Node, b.Host, b.ID, b.RemovedFrom = r.target.ID, r.target.Name(), restored[slices.Index(r.names, b.Volume)].ID, ""
			op, err := object.Put(b.Key(), b)
			if err != nil {
				return t, err
			}
			t.If, t.Then = append(t.If, store.Cond{Key: b.Key(), Rev: b.Rev}), append(t.Then, op)
		}
		return t, nil
	})
	return err
}

// awaitReplicas tells the user how the replicas that are meant to run fare on the restored volumes.
func (s *session) awaitReplicas(ctx context.Context, replicas []object.Replica, restored []volume.Volume) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	for _, r := range replicas {
		for {
			tasks, _ := object.Tasks(ctx, s.cfg.Store, false) // without them there is nothing to wait for
			tasks = filter(tasks, func(t *object.Task) bool {
				return t.Name == r.Service && t.Slot == r.Slot && t.For == r.Global && t.Wanted() && !t.Ended()
			})
			if len(tasks) == 0 {
				break
			}

			t := slices.MaxFunc(tasks, object.Older)
			if t.State() == swarm.TaskStateRunning && slices.ContainsFunc(restored, func(v volume.Volume) bool { return t.Volumes[v.Name] == v.ID }) {
				s.say("%s runs on the restored data.", r)
				break
			}
			if !wait.Sleep(ctx, 5*downtimePoll) {
				s.say("Warning: %s does not run yet (%s). See minictl service ps %s", r, cmp.Or(t.Status.Err, t.Waiting, string(t.State())), r.Service)
				break
			}
		}
	}
}
