package supervisor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

// tend runs a round whenever something has changed, until ctx ends.
func (k *Supervisor) tend(ctx context.Context) {
	pause := wait.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	for {
		err := k.round(ctx)
		if ctx.Err() != nil {
			return
		}

		if k.report(err); err != nil {
			pause.Sleep(ctx) // whatever the events, which a failed start has caused itself
			continue
		}
		pause.Reset()

		var check <-chan time.Time
		if len(k.all()) > 0 {
			check = time.After(checkEvery)
		}

		select {
		case <-k.toTend:
		case <-check:
			k.toFeed.Send()
		case <-ctx.Done():
			return
		}
	}
}

var errNoNetwork = errors.New("the leader has not created the network " + api.EdgeNetwork + " yet")

// report keeps a round's error for State, and logs it once.
func (k *Supervisor) report(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	was := k.trouble
	if k.trouble, k.passing = "", errors.Is(err, errNoNetwork) || errors.Is(err, errJustFreed); err != nil {
		k.trouble = err.Error()
	}
	if err != nil && k.trouble != was && !errors.Is(err, errNoNetwork) { // that is the normal way of the first route
		k.cfg.Log.Warn("the proxy for routes is not as it should be, will retry", "err", err)
	}
}

func (k *Supervisor) round(ctx context.Context) error {
	k.op.Lock()
	defer k.op.Unlock()

	k.mu.Lock()
	f := k.facts
	k.mu.Unlock()

	var want *edition
	if f.wanted && k.away.Load() == 0 {
		version, err := k.cfg.Program.Version()
		if err != nil {
			return err
		}
		want = &edition{image: imageName + ":" + version, network: f.network}
	}

	all, err := k.instances(ctx)
	if err != nil {
		return err
	}

	p := next(want, all)
	err = k.remove(ctx, p.kill...)
	if p.start {
		if failed := k.replace(ctx, f, *want, p.revive); failed != nil {
			if k.listening() == nil {
				k.ports.unattended()
			}
			return errors.Join(failed, err, k.remove(ctx, p.remove...))
		}
	}

	k.retire(ctx, p.retire)
	if want == nil {
		k.ports.release()
	}
	return errors.Join(err, k.remove(ctx, p.remove...), k.removeImages(ctx, want))
}

// replace starts a proxy, and lets it accept once it has its table.
func (k *Supervisor) replace(ctx context.Context, f *facts, e edition, revive *instance) error {
	if err := k.ports.take(ctx, f); err != nil {
		return err
	}
	if e.network == "" {
		return errNoNetwork
	}

	if revive == nil {
		in, err := k.create(ctx, e)
		if err != nil {
			return fmt.Errorf("create the proxy: %w", err)
		}
		revive = &in
	}

	if err := k.start(ctx, *revive); err != nil {
		if ctx.Err() == nil { // else it may have the listeners, and the next daemon finds out
			err = errors.Join(err, k.remove(ctx, *revive))
		}
		return fmt.Errorf("start the proxy: %w", err)
	}

	k.cfg.Log.Info("the proxy answers on ports 80 and 443", "container", revive.id, "image", e.image)
	return nil
}

// retire lets proxies finish their requests. One that does not obey is killed when its time is up.
func (k *Supervisor) retire(ctx context.Context, all []instance) {
	for _, in := range all {
		k.mu.Lock()
		p := k.proxies[in.token]
		k.mu.Unlock()

		if p != nil {
			k.cfg.Log.Info("a proxy retires", "container", in.id)
			k.dismiss(ctx, p)
		}
	}
}

// stopTimeout is how many seconds a proxy has for its requests when its host leaves the cluster or shuts down.
const stopTimeout = 5

// StayOff ends the proxy, as before the host leaves its cluster, and starts none until resume is called. That must be done also after
// an error.
func (k *Supervisor) StayOff(ctx context.Context) (resume func(), err error) {
	k.away.Add(1)
	resume = func() { k.away.Add(-1); k.toTend.Send() }

	k.op.Lock()
	defer k.op.Unlock()

	all, err := k.instances(ctx)
	if err != nil {
		return resume, err
	}

	k.retire(ctx, all)
	k.ports.release()
	for _, in := range all {
		if in.state == container.StateRunning {
			_ = k.cfg.Containers.ContainerStop(ctx, in.id, "", nil) // else its removal kills it
		}
	}
	return resume, k.remove(ctx, all...)
}

// removeImages removes the images that no proxy has, or is going to have.
func (k *Supervisor) removeImages(ctx context.Context, want *edition) error {
	all, err := k.instances(ctx)
	if err != nil {
		return err
	}

	for image := range k.images {
		if want != nil && want.image == image || slices.ContainsFunc(all, func(in instance) bool { return in.edition.image == image }) {
			continue
		}

		delete(k.images, image)
		if _, err := k.cfg.Images.ImageRemove(ctx, image, true, false); err != nil && !errdefs.IsNotFound(err) {
			k.cfg.Log.Warn("remove the image of an earlier proxy", "image", image, "err", err)
		}
	}
	return nil
}
