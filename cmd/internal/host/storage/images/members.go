package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// offerTimeout bounds the wait for members' offers.
const offerTimeout = 3 * time.Second

// offer is an image offer and the member that made it.
type offer struct {
	image.Offer
	node  cluster.Node
	parts []offer // if Root is an index that joins them; see meaning
}

// missingAnswers describes the hosts that have not said whether they have an image.
type missingAnswers struct {
	hostDown bool    // some host is down, and was not asked
	errs     []error // one for each live host whose call has failed
}

func (m missingAnswers) isEmpty() bool { return !m.hostDown && len(m.errs) == 0 }

// offers asks all live members, including this host, for an image. This host's offer comes first, and those of workers
// last, because they could stall a pull. Otherwise they are shuffled to spread the load.
func (i *Images) offers(ctx context.Context, ref string) []offer {
	all, _ := i.survey(ctx, ref)
	return all
}

// survey is offers, and also reports which answers are missing.
func (i *Images) survey(ctx context.Context, ref string) (out []offer, missing missingAnswers) {
	all, missing := i.ask(ctx, ref)
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })

	var own, workers []offer
	for _, o := range all {
		switch o, ok := i.credible(o, ref); {
		case !ok:
		case o.node.ID == i.cfg.Members.Self().ID:
			own = append(own, o)
		case o.node.IsWorker():
			workers = append(workers, o)
		default:
			out = append(out, o)
		}
	}
	return slices.Concat(own, out, workers), missing
}

// ask returns the offers as the hosts have made them, and which answers are missing.
func (i *Images) ask(ctx context.Context, ref string) (out []offer, missing missingAnswers) {
	ctx, cancel := context.WithTimeout(ctx, offerTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range i.cfg.Members.Members() {
		if m.Witness {
			continue
		}
		if !m.Alive() {
			missing.hostDown = true
			continue
		}

		wg.Go(func() {
			o, err := callOffer.Do(ctx, i.cfg.Peers, m.ID, ref)
			if errdefs.IsNotFound(err) {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				// The cause is not wrapped, because its class must not become the HTTP status of a failed pull.
				missing.errs = append(missing.errs, fmt.Errorf("cannot ask %s for the image: %s", m.Name, err.Error()))
				i.cfg.Log.Debug("a member offers no image", "node", m.ID, "image", ref, "err", err)
				return
			}
			out = append(out, offer{Offer: o, node: m.Node})
		})
	}
	wg.Wait()
	return out, missing
}

// latest returns the most recently tagged offer.
func latest(all []offer) (offer, bool) {
	if len(all) == 0 {
		return offer{}, false
	}
	return slices.MaxFunc(all, func(a, b offer) int { return a.Tagged.Compare(b.Tagged) }), true
}

// Holders returns the IDs of the live hosts that have an image.
func (i *Images) Holders(ctx context.Context, ref string) []string {
	var ids []string
	for _, o := range i.offers(ctx, ref) {
		ids = append(ids, string(o.node.ID))
	}
	return ids
}

// PullFromMembers fetches the missing layers of an image from a member, and reports whether it succeeded. The error is
// nil if every live member has answered that it lacks the image.
func (i *Images) PullFromMembers(ctx context.Context, ref string, p api.Progress) (found bool, err error) {
	return i.pullFromMembers(ctx, ref, "", p)
}

// pullFromMembers is PullFromMembers for a platform. An empty one is this host's.
func (i *Images) pullFromMembers(ctx context.Context, ref, platform string, p api.Progress) (found bool, err error) {
	arch := i.cfg.Members.Self().Arch
	if want, err := platforms.Parse(platform); err == nil {
		arch = image.Processor(want)
	}

	all, missing := i.survey(ctx, ref)
	if fit := slices.DeleteFunc(slices.Clone(all), func(o offer) bool { return !o.isFor(arch) }); len(fit) > 0 { // else the pull says why not
		all = fit
	}
	if newest, ok := latest(all); ok { // hosts may have different images under one tag
		all = slices.DeleteFunc(all, func(o offer) bool { return o.Root.Digest != newest.Root.Digest })
	}

	var errs []error
	for _, o := range all {
		err := i.cfg.Exchange.PullFrom(ctx, ref, i.source(o, platform), p)
		if err == nil {
			i.publishPull(ctx, ref)
			return true, nil
		}
		errs = append(errs, fmt.Errorf("from %s: %w", o.node.Name, err))
		if ctx.Err() != nil {
			break
		}
	}
	errs = append(errs, missing.errs...)
	return false, errors.Join(errs...)
}

func (i *Images) source(o offer, platform string) image.Source {
	return image.Source{
		Name: cmp.Or(o.node.Name, string(o.node.ID)), Root: o.Root, Local: o.Local, Tagged: o.Tagged, Stored: o.Stored,
		Platform: platform,
		Open: func(ctx context.Context, blob digest.Digest, offset int64) (io.ReadCloser, error) {
			return streamBlob.Open(ctx, i.cfg.Peers, o.node.ID, blobRequest{blob, offset})
		},
	}
}

// fallBackToMembers tries the members, including this host, after a registry pull has failed. It never moves a local tag.
func (i *Images) fallBackToMembers(ctx context.Context, ref, platform string, registryErr error, p api.Progress) error {
	if ctx.Err() != nil {
		return registryErr
	}

	// Only the registry can tell whether a local tag is up to date. A digest cannot be outdated, so its pull goes on even if
	// this host has the image: the prefetch or a task may have stored the image since the caller found it missing.
	if image.DigestOf(ref) == "" {
		if _, err := i.cfg.Store.Image(ctx, ref); !errdefs.IsNotFound(err) {
			return registryErr
		}
	}

	found, membersErr := i.pullFromMembers(ctx, ref, platform, p)
	if found {
		return nil
	}
	if down := i.down(); down != "" {
		membersErr = errors.Join(membersErr, fmt.Errorf("cannot ask every host for the image%s", down))
	}
	return errors.Join(registryErr, membersErr)
}
