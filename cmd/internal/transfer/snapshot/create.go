package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// reportPatience is how long a command waits for a host's report, so that the next command sees what it has done.
const reportPatience = 5 * time.Second

// job is a copy to be taken.
type job struct {
	source, keeper object.Node
	names          []string
	restore        string // instead of names: the restore whose present volumes are copied
	api.CopyOptions
	verify bool
}

// copied is the result of a job.
type copied struct {
	id    string
	names []string // none if there was nothing to copy
	line
}

// VolumeCopy takes a copy now. With req.Every it then sets the schedule.
func (c *Coordinator) VolumeCopy(ctx context.Context, req api.VolumeCopyRequest, p api.Progress) error {
	asked := api.CopySchedule{Volume: req.Volume, Every: req.Every, CopyOptions: req.CopyOptions}
	if err := cmp.Or(checkSchedule(asked), c.cfg.Cluster.Require(node.FeatureVolumeSnapshots, "a copy of a volume")); err != nil {
		return err
	}

	v, err := c.survey(ctx, req.Volume, false)
	if err != nil {
		return err
	}
	at, plan, err := c.planCopy(ctx, v, req)
	if err != nil {
		return err
	}
	j, err := v.job(at, &plan)
	if j.verify = true; err != nil {
		return err
	}

	s := c.newSession(ctx, p)
	defer s.close()

	s.say("Copying %s from %s to %s", list(j.names), j.source.Name(), j.keeper.Name())
	done, err := s.copy(v, j)
	if err != nil {
		return err
	}
	s.close()

	s.say("Copied %s to %s as of %s: sent %s, paused the writers for %s. The copy's ID is %.12s.", list(done.names), j.keeper.Name(),
		done.Time.Format(time.RFC3339), units.HumanSize(float64(done.Sent)), done.Pause.Round(time.Millisecond), done.id)
	if j.keeper.ID == j.source.ID {
		s.say("It is on the same host as the volume, so it does not outlive that host's disk.")
	}
	c.awaitCopy(ctx, j.keeper, done.id)

	if req.Every == 0 {
		if old := v.scheduleOf(at); old != nil && old.Failure != "" {
			_ = c.record(ctx, req.Volume, "") // or else the next scheduled copy does
		}
		return nil
	}
	if err := c.putSchedule(ctx, plan); err != nil {
		return err
	}
	s.say("From now on it is copied every %s, and the last %d copies are kept.", api.CopySchedule{Every: req.Every}.Interval(), j.Keep)
	return nil
}

// planCopy returns the volume that a request means, and its schedule with the request's changes.
func (c *Coordinator) planCopy(ctx context.Context, v *view, req api.VolumeCopyRequest) (at site, s object.Schedule, err error) {
	var from, to object.Node
	if req.From != "" {
		if from, err = c.resolve(ctx, v, req.From); err != nil {
			return at, s, err
		}
	}
	if req.To != "" {
		if to, err = c.resolve(ctx, v, req.To); err != nil {
			return at, s, err
		}
	}
	if at, err = v.locate(req.Volume, from.ID); err != nil {
		return at, s, err
	}

	s = object.Schedule{
		CopySchedule: api.CopySchedule{Volume: req.Volume, Every: req.Every, CopyOptions: req.CopyOptions},
		Lineage:      at.data().lineage, Node: at.node.ID, BackupHost: to.ID, Local: to.ID == at.node.ID,
	}
	s.To = to.Name()
	if old := v.scheduleOf(at); old != nil {
		if s.Keep, s.MaxPause = cmp.Or(s.Keep, old.Keep), cmp.Or(s.MaxPause, old.MaxPause); to.ID == "" {
			s.BackupHost, s.To, s.Local = old.BackupHost, old.To, old.Local
		}
	}
	return at, s, nil
}

// job plans a volume's copy with the options of a schedule.
func (v *view) job(at site, s *object.Schedule) (j job, err error) {
	j = job{source: at.node, names: v.together(at)}
	j.Keep, j.MaxPause = cmp.Or(s.Keep, api.DefaultCopiesKept), cmp.Or(s.MaxPause, api.DefaultMaxPause)
	if s.BackupHost == "" || s.BackupHost == at.node.ID && !s.Local { // a move or a restore may bring a volume to its copies
		j.keeper, err = v.keeper(at)
		return j, err
	}

	keeper, member := v.node(s.BackupHost)
	if !member {
		return j, apierror.NotFound("cannot copy %s: its schedule names %s, which has left the cluster; set it again", at.Name, s.To)
	}
	j.keeper = keeper
	return j, nil
}

// copy has the hosts carry out a job.
func (s *session) copy(v *view, j job) (done copied, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot copy %s from %s to %s: %w", list(j.names), j.source.Name(), j.keeper.Name(), err)
		}
	}()

	done.id = state.NewID()
	offered, err := give(s, streamOffer, j.source, offerOrder{
		order: order{done.id, j.keeper.ID}, Names: j.names, Restore: j.restore, MaxPause: j.MaxPause,
	})
	if done.names = namesOf(offered.Volumes); err != nil || len(offered.Volumes) == 0 {
		return done, err
	}

	keep := j.Keep
	for _, r := range offered.Volumes { // the source has added those of its containers
		at := site{j.source, volume.Instance{Name: r.Name, ID: r.ID}}
		if j.restore == "" && !v.believes(at) {
			return done, apierror.Conflict("the volume %s that is in service is on another host", r.Name)
		}
		if err := v.mayKeep(j.keeper, at); err != nil {
			return done, err
		}
		if other := v.scheduleOf(at); other != nil && r.Name != j.names[0] {
			keep = max(keep, cmp.Or(other.Keep, api.DefaultCopiesKept))
		}
	}

	done.line, err = give(s, streamKeep, j.keeper, keepOrder{
		order: order{done.id, j.source.ID}, Source: j.source.Name(), Volumes: offered.Volumes, Size: offered.Size,
		Keep: keep, Number: v.nextNumber(done.names), Replaced: j.restore != "", Verify: j.verify,
	})
	return done, err
}

func (c *Coordinator) awaitCopy(ctx context.Context, keeper object.Node, id string) {
	c.awaitReport(ctx, keeper, func(r *object.Storage) bool {
		return slices.ContainsFunc(r.Snapshots, func(k object.Snapshot) bool { return k.ID == id })
	})
}

// awaitReport gives a host's report some time to show a change.
func (c *Coordinator) awaitReport(ctx context.Context, n object.Node, shows func(*object.Storage) bool) {
	ctx, cancel := context.WithTimeout(ctx, reportPatience)
	defer cancel()

	for {
		var r object.Storage
		if _, err := store.GetJSON(ctx, c.cfg.Store, object.KeyStorage+n.ID, false, &r); err != nil || shows(&r) || !wait.Sleep(ctx, downtimePoll) {
			return
		}
	}
}
