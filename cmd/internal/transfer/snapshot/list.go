package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// lateAfter is how much longer than two intervals a volume may be without a new copy.
const lateAfter = time.Minute

// VolumeCopyStatus sums up the copies of each volume. It asks no other host.
func (c *Coordinator) VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error) {
	v, err := c.look(ctx, false)
	if err != nil {
		return nil, err
	}
	return v.status(time.Now()), nil
}

func (v *view) status(now time.Time) []api.VolumeCopyStatus {
	all, listed, scheduled := []api.VolumeCopyStatus{}, map[data]bool{}, map[string]bool{}
	add := func(d data, host string, s *object.Schedule) {
		st := api.VolumeCopyStatus{Volume: d.name, Host: host}
		var last time.Time
		if kept := newest(v.copiesOf(d, s != nil)); len(kept) > 0 {
			st.Newest, st.Count, last = &kept[0].VolumeCopy, kept[0].Count, kept[0].Time
		}

		if listed[d] = true; s != nil {
			st.Schedule, st.Failure, scheduled[d.name] = &s.CopySchedule, s.Failure, true
			st.Late = min(now.Sub(last), now.Sub(s.Since).Abs()) > 2*s.Every+lateAfter
		}
		all = append(all, st)
	}

	for _, at := range v.sites() {
		add(at.data(), at.node.Name(), v.scheduleOf(at))
	}
	for _, k := range v.kept(func(object.Node, object.Snapshot) bool { return true }) {
		if listed[dataOf(k)] {
			continue
		}
		if scheduled[k.Volume] {
			add(dataOf(k), "", nil)
		} else {
			add(dataOf(k), "", v.schedules[k.Volume])
		}
	}
	for name, s := range v.schedules {
		if scheduled[name] {
			continue
		}

		var host string // no replica is bound to the volume yet
		if i := slices.IndexFunc(all, func(st api.VolumeCopyStatus) bool { return st.Volume == name && st.Newest == nil }); i >= 0 {
			host = all[i].Host
			all = slices.Delete(all, i, i+1)
		}
		add(data{name: name}, host, s)
	}

	slices.SortStableFunc(all, func(a, b api.VolumeCopyStatus) int { return cmp.Compare(a.Volume, b.Volume) })
	return all
}

// VolumeCopyList returns all copies of the volumes of one name.
func (c *Coordinator) VolumeCopyList(ctx context.Context, name string) (api.VolumeCopyList, error) {
	v, err := c.survey(ctx, name, false)
	if err != nil {
		return api.VolumeCopyList{}, err
	}
	return api.VolumeCopyList{Copies: plain(v.matching(api.CopyRef{})), Silent: v.silent}, nil
}

func plain(all []object.Snapshot) []api.VolumeCopy {
	out := []api.VolumeCopy{}
	for _, k := range all {
		out = append(out, k.VolumeCopy)
	}
	return out
}

// find surveys the copies of a volume, and gives ref its host's ID.
func (c *Coordinator) find(ctx context.Context, ref *api.CopyRef, fresh bool) (*view, error) {
	v, err := c.survey(ctx, ref.Volume, fresh)
	if err != nil || ref.From == "" {
		return v, err
	}

	n, err := c.resolve(ctx, v, ref.From)
	if ref.From = n.ID; err == nil && slices.Contains(v.silent, n.Name()) {
		err = apierror.Unavailable("%s keeps copies of %s, but does not answer", n.Name(), ref.Volume)
	}
	return v, err
}

// matching returns the copies of a survey that ref selects.
func (v *view) matching(ref api.CopyRef) []object.Snapshot {
	return v.kept(func(n object.Node, k object.Snapshot) bool {
		return (ref.From == "" || ref.From == n.ID) && strings.HasPrefix(k.ID, ref.ID) && (ref.At.IsZero() || k.Time.Unix() <= ref.At.Unix())
	})
}

// choose returns the one copy that a user means.
func (v *view) choose(ref api.CopyRef) (object.Snapshot, error) {
	all := v.matching(ref)
	prefer := func(better func(object.Snapshot) bool) {
		if some := filter(all, better); len(some) > 0 && ref.ID == "" {
			all = some
		}
	}

	prefer(func(k object.Snapshot) bool { n, _ := v.node(k.Host); return v.vouched(n, k) })
	prefer(func(k object.Snapshot) bool { return !k.Replaced || k.Time.Unix() == ref.At.Unix() }) // its very time names it
	prefer(func(k object.Snapshot) bool { return len(v.boundTo(dataOf(k))) > 0 })
	prefer(func(k object.Snapshot) bool {
		return slices.ContainsFunc(v.sites(), func(s site) bool { return s.data() == dataOf(k) })
	})

	other := func(k object.Snapshot) bool { return dataOf(k) != dataOf(all[0]) || ref.ID != "" && k.ID != all[0].ID }
	switch {
	case len(v.silent) > 0 && ref.From == "" && (ref.ID == "" || len(all) == 0):
		return object.Snapshot{}, apierror.Unavailable("%s keeps copies of %s, and does not answer: bring it back, or choose another host's with --from",
			list(v.silent), ref.Volume)
	case len(all) == 0:
		return object.Snapshot{}, apierror.NotFound("there is no such copy of volume %s: minictl volume copies %[1]s lists them", ref.Volume)
	case slices.ContainsFunc(all, other):
		return object.Snapshot{}, apierror.Conflict("that fits copies of different data: choose one with --at ID, from minictl volume copies %s", ref.Volume)
	}
	return all[0], nil
}

// VolumeCopyRemove deletes one copy if ref has a time or an ID, and otherwise all that it selects. The volumes that were copied with
// it go too.
func (c *Coordinator) VolumeCopyRemove(ctx context.Context, ref api.CopyRef) ([]api.VolumeCopy, error) {
	v, err := c.find(ctx, &ref, false)
	if err != nil {
		return nil, err
	}

	all := v.matching(ref)
	if ref.ID != "" || !ref.At.IsZero() || len(all) == 0 {
		one, err := v.choose(ref)
		if err != nil {
			return nil, err
		}
		all = []object.Snapshot{one}
	}

	for _, n := range v.nodes {
		var r removal
		for _, k := range filter(all, func(k object.Snapshot) bool { return k.Host == n.Name() }) {
			r.Copies = append(r.Copies, k.ID)
		}
		if len(r.Copies) == 0 {
			continue
		}

		if _, err := callRemove.Do(ctx, c.cfg.Peers, cluster.NodeID(n.ID), r); err != nil {
			return nil, fmt.Errorf("remove copies of %s on %s: %w", ref.Volume, n.Name(), contact(n, err))
		}
		c.awaitReport(ctx, n, func(s *object.Storage) bool {
			return !slices.ContainsFunc(s.Snapshots, func(k object.Snapshot) bool {
				return slices.Contains(r.Copies, k.ID) || k.Volume == ref.Volume && k.Count > len(n.Snapshots)-len(r.Copies)
			})
		})
	}
	return plain(all), nil
}

// VolumeCopyExport writes a copy as a tar archive.
func (c *Coordinator) VolumeCopyExport(ctx context.Context, ref api.CopyRef, w io.Writer) error {
	v, err := c.find(ctx, &ref, false)
	if err != nil {
		return err
	}
	k, err := v.choose(ref)
	if err != nil {
		return err
	}

	s := c.newSession(ctx, quiet{})
	defer s.close()

	keeper, _ := v.node(k.Host)
	go s.watch(keeper)
	archive, err := streamArchive.Open(s.life, c.cfg.Peers, cluster.NodeID(keeper.ID), step{ID: k.ID, Volume: k.Volume})
	if err == nil {
		defer archive.Close()
		_, err = io.Copy(w, archive)
	}
	if err != nil {
		return fmt.Errorf("export the copy of %s on %s: %w", k.Volume, k.Host, cmp.Or(context.Cause(s.life), contact(keeper, err)))
	}
	return nil
}
