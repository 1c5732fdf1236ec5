package snapshot

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/volume"
)

const (
	// After a pass that took longer than this, another one shortens the pause, as long as each is half of the one before. After a
	// short one it would only send the busiest blocks a third time.
	longPass = 30 * time.Second

	// verifyEvery is how often all blocks of a volume's last copy are read again. The later copies share them.
	verifyEvery = 24 * time.Hour
)

// intake is a copy as the host that keeps it sees it.
type intake struct {
	keepOrder
	bases map[string]base // by volume
	parts []part
	sent  int64
	show  func(line)
}

// base is the version that a volume's first pass follows.
type base struct {
	*repository
	version int
	damaged map[string]bool
}

// keep takes a copy from its source.
func (h *Host) keep(ctx context.Context, r keepOrder) (io.ReadCloser, error) {
	if err := volume.CheckName(r.ID); err != nil { // it names a file
		return nil, err
	}
	for i, v := range r.Volumes {
		if err := volume.CheckName(v.Name); err != nil || i > 0 && v.Name <= r.Volumes[i-1].Name {
			return nil, apierror.Invalid("%s offers volumes with invalid names", r.Source)
		}
	}

	return h.lines(ctx, false, func() { h.intakes.delete(r.order) }, func(ctx context.Context, show func(line)) (line, error) {
		in := &intake{keepOrder: r, bases: map[string]base{}, show: show}
		for _, v := range r.Volumes {
			repo, err := h.shelf.lock(ctx, v)
			if err != nil {
				return line{}, err
			}
			defer h.shelf.unlock(context.WithoutCancel(ctx), repo)

			if in.bases[v.Name], err = h.base(ctx, repo, r.Verify); err != nil {
				return line{}, err
			}
			in.parts = append(in.parts, part{Volume: v, Version: in.bases[v.Name].version})
		}

		h.intakes.put(r.order, in)
		return h.take(ctx, in)
	}), nil
}

// base returns a repository's last version, or none if its list is damaged.
func (h *Host) base(ctx context.Context, repo *repository, verify bool) (b base, err error) {
	b = base{repository: repo, version: h.shelf.lastVersion(repo)}
	if verify || time.Since(repo.verified) > verifyEvery {
		b.damaged, err = repo.Verify(ctx, b.version)
	} else {
		_, _, err = repo.Size(ctx, b.version, 0)
	}

	if errdefs.IsDataLoss(err) || len(b.damaged) > 0 {
		h.cfg.Log.Error("the last copy of a volume is damaged, and older ones may be; the next is whole", "path", repo.Repository, "files", len(b.damaged), "err", err)
	}
	if errdefs.IsDataLoss(err) {
		return base{repository: repo}, nil
	}
	return b, err
}

func (h *Host) take(ctx context.Context, in *intake) (line, error) {
	if !slices.ContainsFunc(in.parts, func(p part) bool { return p.Version != 0 }) {
		if err := diskspace.Fits(diskspace.At(h.cfg.Dir), in.Size); err != nil {
			return line{}, apierror.Conflict("%v", err)
		}
	}

	for before := time.Duration(math.MaxInt64); ; {
		began := time.Now()
		if err := h.fetchPass(ctx, in); err != nil {
			return line{}, err
		}

		took := time.Since(began)
		if took < longPass || took > before/2 {
			break
		}
		before = took
	}

	at, err := callCapture.Do(ctx, h.cfg.Peers, cluster.NodeID(in.Peer), step{ID: in.ID})
	if err == nil {
		err = h.fetchPass(ctx, in)
	}
	if err != nil {
		return line{}, err
	}

	for i := range in.parts {
		p, b := &in.parts[i], in.bases[in.parts[i].Name]
		if p.Size, p.Added, err = b.Size(ctx, p.Version, b.version); err != nil {
			return line{}, err
		}
		if b.damaged != nil {
			b.verified = time.Now()
		}
	}

	failpoint.Reach("copy-fetched")
	err = h.shelf.add(&record{ID: in.ID, Number: in.Number, Time: at.Time, Source: in.Source, Replaced: in.Replaced, Parts: in.parts}, in.Keep)
	return line{Sent: in.sent, instant: at}, err
}

// fetchPass adds a version of each volume. It stops before the disk is full.
func (h *Host) fetchPass(ctx context.Context, in *intake) error {
	for i := range in.parts {
		p := &in.parts[i]
		err := diskspace.Keep(ctx, diskspace.At(h.cfg.Dir), func(ctx context.Context) error {
			pass, err := streamPass.Open(ctx, h.cfg.Peers, cluster.NodeID(in.Peer), step{ID: in.ID, Volume: p.Name})
			if err != nil {
				return err
			}
			defer pass.Close()

			m := &meter{ReadCloser: pass, line: line{Volume: p.Name, Text: "Copying"}, show: in.show}
			p.Version, err = in.bases[p.Name].Add(m, p.Version)
			in.sent += m.Current
			return err
		})

		if errors.Is(err, diskspace.ErrFull) {
			return apierror.Conflict("%v; or keep fewer copies, or choose another host", err)
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", p.Name, err)
		}
	}
	return nil
}

// index tells the source what the keeper has of a volume.
func (h *Host) index(ctx context.Context, r step) (io.ReadCloser, error) {
	in, err := h.intakes.get(r.ID, h.caller(ctx))
	if err != nil {
		return nil, err
	}
	b, ok := in.bases[r.Volume]
	if !ok {
		return nil, errUnknownOrder
	}
	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error { return b.Index(ctx, w, b.version, b.damaged) }), nil
}

// lend lets the target of a restore fetch a copy. Its result describes the volumes.
func (h *Host) lend(ctx context.Context, r lendOrder) (io.ReadCloser, error) {
	rec, giveBack, err := h.shelf.borrow(ctx, r.Copy)
	if err != nil {
		return nil, err
	}
	h.loans.put(r.order, rec)

	end := func() {
		h.loans.delete(r.order)
		giveBack()
	}
	return h.lines(ctx, true, end, func(context.Context, func(line)) (l line, _ error) {
		for _, p := range rec.Parts {
			l.Volumes, l.Size = append(l.Volumes, p.Volume), l.Size+p.Size
		}
		return l, nil
	}), nil
}

// fetch streams one volume of a copy that is lent, as a pass.
func (h *Host) fetch(ctx context.Context, r step) (io.ReadCloser, error) {
	rec, err := h.loans.get(r.ID, h.caller(ctx))
	if err != nil {
		return nil, err
	}
	p := rec.part(r.Volume)
	if p == nil {
		return nil, errUnknownOrder
	}
	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error { return h.shelf.path(p.Volume).Send(ctx, w, p.Version) }), nil
}

// archive streams one volume of a copy, as a tar.
func (h *Host) archive(ctx context.Context, r step) (io.ReadCloser, error) {
	rec, giveBack, err := h.shelf.borrow(ctx, r.ID)
	if err != nil {
		return nil, err
	}

	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		defer giveBack()
		p := rec.part(r.Volume)
		if p == nil {
			return errUnknownOrder
		}

		out := bufio.NewWriterSize(w, 64<<10)
		if err := h.shelf.path(p.Volume).Archive(ctx, out, p.Version); err != nil {
			return err
		}
		return out.Flush()
	}), nil
}
