package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// A capture waits for writers that it cannot freeze, such as a running cp.
const (
	mountAttempts = 20
	mountPause    = time.Second
)

// offer is a copy as the host that has the volumes sees it.
type offer struct {
	offerOrder
	names []string // of all its volumes
	life  context.Context
	end   context.CancelFunc

	mu       sync.Mutex         // held for each whole step
	readings []*volumes.Reading // sorted by name; none once it has ended
	resumed  map[string]bool
	captures map[string]*mirror.Capture // nil before the capture
}

// offer lets a keeper copy volumes. Its result describes them.
func (h *Host) offer(ctx context.Context, r offerOrder) (io.ReadCloser, error) {
	o := &offer{offerOrder: r, resumed: map[string]bool{}}
	o.life, o.end = context.WithCancel(ctx)

	end := func() {
		h.offers.delete(r.order)
		o.close()
	}
	return h.lines(o.life, true, end, func(ctx context.Context, _ func(line)) (l line, err error) {
		if err := h.begin(ctx, o); err != nil {
			return l, err
		}

		for _, reading := range o.readings {
			size, err := reading.Size()
			if err != nil {
				return l, err
			}
			l.Volumes, l.Size = append(l.Volumes, reading.Record()), l.Size+size
		}
		o.names = namesOf(l.Volumes)
		h.offers.put(r.order, o)
		return l, nil
	}), nil
}

// begin opens the volumes.
func (h *Host) begin(ctx context.Context, o *offer) error {
	if o.Restore != "" {
		a, err := h.restores.get(o.Restore, "")
		if err == nil {
			o.readings = a.Present()
		}
		return err
	}

	names, err := h.together(ctx, o.Names)
	if err != nil {
		return err
	}
	for _, name := range names {
		reading, err := h.cfg.Volumes.Read(name)
		if err != nil {
			return err
		}
		o.readings = append(o.readings, reading)
	}
	return nil
}

// together returns some volumes, and the other named ones that their writers write to, sorted.
func (h *Host) together(ctx context.Context, names []string) ([]string, error) {
	writers, err := h.writers(ctx, names)
	here, all := h.cfg.Volumes.Instances(), slices.Clone(names)
	for _, c := range writers {
		for _, m := range c.Mounts {
			covers := func(outer container.MountPoint) bool {
				return slices.Contains(names, outer.Name) && strings.HasPrefix(m.Destination, outer.Destination+"/")
			}
			if !slices.Contains(names, m.Name) && slices.ContainsFunc(c.Mounts, covers) && h.cfg.Volumes.AnonymousData(m.Name) {
				return nil, apierror.Conflict("container %s has its files at %s in an anonymous volume, so the copy would lack them: "+
					"export that volume, %s, import it under a name, and mount it there", nameOf(c), m.Destination, m.Name)
			}
			if m.RW && slices.ContainsFunc(here, func(v volume.Instance) bool { return v.Name == m.Name && !v.Portable }) {
				all = append(all, m.Name)
			}
		}
	}

	slices.Sort(all)
	return slices.Compact(all), err
}

func (o *offer) close() {
	o.end()
	o.mu.Lock()
	defer o.mu.Unlock()

	for _, c := range o.captures {
		c.Close()
	}
	for _, r := range o.readings {
		r.Close()
	}
	o.readings, o.captures = nil, nil
}

// step runs fn by itself. Its context also ends with the offer.
func (o *offer) step(ctx context.Context, fn func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(o.life, cancel)()

	o.mu.Lock()
	defer o.mu.Unlock()
	if o.life.Err() != nil {
		return errUnknownOrder
	}
	return fn(ctx)
}

// pass streams a volume's changes: as they are now, or after the capture as they were then.
func (h *Host) pass(ctx context.Context, r step) (io.ReadCloser, error) {
	o, err := h.offers.get(r.ID, h.caller(ctx))
	if err != nil {
		return nil, err
	}

	out := rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		return o.step(ctx, func(ctx context.Context) error {
			i := slices.IndexFunc(o.readings, func(v *volumes.Reading) bool { return v.Record().Name == r.Volume })
			if i < 0 {
				return errUnknownOrder
			}
			if c := o.captures[r.Volume]; c != nil {
				return c.Send(ctx, w)
			}

			if !o.resumed[r.Volume] {
				if err := h.resume(ctx, o, o.readings[i]); err != nil {
					return err
				}
			}
			return o.readings[i].Send(ctx, w, func(int) {})
		})
	})
	context.AfterFunc(o.life, func() { out.Close() }) // a keeper that has stopped reading must not keep the offer from ending
	return out, nil
}

func (h *Host) resume(ctx context.Context, o *offer, r *volumes.Reading) error {
	name := r.Record().Name
	index, err := streamIndex.Open(ctx, h.cfg.Peers, cluster.NodeID(o.Peer), step{ID: o.ID, Volume: name})
	if err != nil {
		return err
	}
	defer index.Close()

	o.resumed[name] = true
	return diskspace.Keep(ctx, h.cfg.Volumes.Disk(), func(ctx context.Context) error {
		defer context.AfterFunc(ctx, func() { index.Close() })()
		return r.Resume(index)
	})
}

// capture takes the last pass of all volumes at one instant. A keeper gets one, so that it cannot keep the writers frozen.
func (h *Host) capture(ctx context.Context, r step) (at instant, err error) {
	o, err := h.offers.get(r.ID, h.caller(ctx))
	if err != nil {
		return at, err
	}

	err = o.step(ctx, func(ctx context.Context) error {
		if o.captures != nil {
			return errUnknownOrder
		}

		o.captures = map[string]*mirror.Capture{}
		for _, reading := range o.readings {
			c, err := reading.NewCapture(ctx)
			if err != nil {
				return err
			}
			o.captures[reading.Record().Name] = c
		}

		for range mountAttempts {
			if at, err = h.freeze(ctx, o); !errors.Is(err, volumes.ErrMounted) || !wait.Sleep(ctx, mountPause) {
				break
			}
		}
		return err
	})

	if errors.Is(err, cgroup.ErrThawed) {
		err = apierror.Unavailable("its containers were thawed after %s, before the last changes were captured: "+
			"try again when less is written, or with a longer --max-pause", o.MaxPause)
	}
	return at, err
}

func (h *Host) freeze(ctx context.Context, o *offer) (instant, error) {
	writers := h.cfg.Volumes.Writers(o.readings)
	began := time.Now().UTC() // whatever was acknowledged by now is in the copy

	pause, err := h.cfg.Containers.Freeze(ctx, writers, o.MaxPause, func(ctx context.Context) error {
		failpoint.Reach("copy-frozen")
		return h.cfg.Volumes.AtRest(o.readings, writers, func() error { return h.takeCaptures(ctx, o) })
	})
	return instant{Time: began, Pause: pause}, err
}

func (h *Host) takeCaptures(ctx context.Context, o *offer) error {
	return diskspace.Keep(ctx, h.cfg.Volumes.Disk(), func(ctx context.Context) error {
		for _, name := range o.names {
			if err := o.captures[name].Take(ctx); err != nil {
				return fmt.Errorf("capture the last changes of %s: %w", name, err)
			}
		}
		return nil
	})
}
