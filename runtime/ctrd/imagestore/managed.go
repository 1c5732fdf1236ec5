package imagestore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/runtime/image"
)

// A record is containerd's entry for one name of an image. A managed record is a name that the host creates and removes
// for services, without a user's command. A user's image therefore never depends on a managed record.
const (
	labelManaged  = "minictl/managed"  // set on every managed record
	labelStack    = "minictl/stack"    // the stack whose currently deployed version uses this tag
	labelPrepared = "minictl/prepared" // made ahead of its service, as by compose build; kept until it is needed
)

func (r record) managed() bool { return r.Labels[labelManaged] != "" }

// name converts the record. Digests holds the manifest's digest, followed by the registry's if that differs.
func (r record) name() image.Name {
	n := image.Name{
		Ref: image.Familiar(r.Name), ID: r.id, Digests: []digest.Digest{r.Target.Digest}, Tagged: r.tagged(),
		Managed: r.managed(), Prepared: r.Labels[labelPrepared] != "", Stack: r.Labels[labelStack],
	}
	if d := image.DigestOf(r.Labels[labelRepoDigest]); d != "" && d != r.Target.Digest {
		n.Digests = append(n.Digests, d)
	}
	return n
}

// Names returns the names of all images, for the cleanup of managed names. If no name is managed, it returns none, and
// saves reading every image.
func (s *Store) Names(ctx context.Context) (names []image.Name, _ error) {
	ctx = s.ctx(ctx)
	if managed, err := s.imageService().List(ctx, fmt.Sprintf("labels.%q", labelManaged)); err != nil || len(managed) == 0 {
		return nil, err
	}

	recs, _, err := s.records(ctx)
	for _, rec := range recs {
		names = append(names, rec.name())
	}
	return names, err
}

// SetReleaseTag points a tag at the image that a stack's current release (its deployed version) uses. t.Ref has the
// form NAME:TAG@DIGEST. The tag is set as a managed name, and the image also gets a managed name by digest.
func (s *Store) SetReleaseTag(ctx context.Context, t image.ReleaseTag) error {
	ctx = image.Manage(s.ctx(ctx))
	name, err := image.ParseName(image.TagOf(t.Ref))
	if err != nil {
		return err
	}
	pinned, err := image.Normalize(t.Ref)
	if err != nil {
		return err
	}

	recs, _, err := s.recordsWith(ctx, keysOf(t.Ref)...)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(recs, func(r record) bool { return r.name().Is(t.Ref) })
	if i < 0 {
		return image.NotFound(t.Ref)
	}
	if err := s.keepByDigest(ctx, pinned, recs[i]); err != nil {
		return err
	}

	// All hosts give the tag the same date, so that no host appears to have a newer image.
	labels := map[string]string{labelStack: t.Stack, labelTagged: t.Since.Format(time.RFC3339Nano)}
	if !t.Built { // only a pulled image has a registry digest
		labels[labelRepoDigest] = pinned
	}
	_, err = s.setName(ctx, name.String(), recs[i].Target, labels)
	return err
}

// SetStack records which stack uses a managed name, and removes labelPrepared.
func (s *Store) SetStack(ctx context.Context, n image.Name, stack string) error {
	return s.ifManaged(ctx, n, func(ctx context.Context, rec record) error {
		// Without labelTagged, the time of this update would count as the time at which the tag was set.
		rec.Labels[labelStack], rec.Labels[labelTagged] = stack, rec.tagged().Format(time.RFC3339Nano)
		delete(rec.Labels, labelPrepared)
		_, err := s.imageService().Update(ctx, rec.Image, "labels")
		return err
	})
}

// Untag drops a managed tag, and keeps its image under its digest.
func (s *Store) Untag(ctx context.Context, n image.Name) error {
	return s.ifManaged(ctx, n, func(ctx context.Context, rec record) error {
		if err := s.keepByDigest(ctx, rec.byDigest(), rec); err != nil {
			return err
		}
		return s.imageService().Delete(ctx, rec.Name)
	})
}

// pendingDrop is a call of Drop that has not returned.
type pendingDrop struct {
	imageID string
	done    chan struct{}
}

// Drop drops a managed name, and with an image's last name the image, provided that isUnused returns true.
//
// From the call of isUnused until the name is gone, Image waits before it returns that image. So a deploy that reserves
// an image (records in the cluster that it needs the image) and then finds it can rely on the image: either isUnused
// sees the reservation, or Image sees the removal.
func (s *Store) Drop(ctx context.Context, n image.Name, isUnused func() (bool, error)) (dropped bool, err error) {
	s.dropping.Lock()
	defer s.dropping.Unlock()

	drop := &pendingDrop{imageID: n.ID, done: make(chan struct{})}
	s.pendingDrop.Store(drop)
	defer close(drop.done)
	defer s.pendingDrop.Store(nil)

	if unused, err := isUnused(); err != nil || !unused {
		return false, err
	}

	err = s.ifManaged(ctx, n, func(ctx context.Context, rec record) error {
		err := s.imageService().Delete(ctx, rec.Name, images.SynchronousDelete())
		dropped = err == nil
		return err
	})
	return dropped, err
}

// ifManaged calls do with a name's record, unless the record is gone, unmanaged or points to another image by now.
func (s *Store) ifManaged(ctx context.Context, n image.Name, do func(context.Context, record) error) error {
	s.naming.Lock()
	defer s.naming.Unlock()

	ctx = s.ctx(ctx)
	name, err := image.Normalize(n.Ref)
	if err != nil {
		return err
	}

	rec := record{id: n.ID}
	if rec.Image, err = s.imageService().Get(ctx, name); err == nil && rec.managed() && slices.Contains(n.Digests, rec.Target.Digest) {
		err = do(ctx, rec)
	}
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("image %s: %w", n.Ref, err)
	}
	return nil
}

// byDigest returns the normalized repository@digest by which a service would refer to the record's image. It prefers
// the registry's digest to the manifest's.
func (r record) byDigest() string {
	d := r.name().Digests
	name, _ := image.Normalize(image.Repository(r.Name) + "@" + d[len(d)-1].String()) // made of a record's own name
	return name
}

// keepByDigest adds name, a repository@digest, as a managed name of a record's image, unless the name exists.
func (s *Store) keepByDigest(ctx context.Context, name string, of record) error {
	rec := images.Image{Name: name, Target: of.Target, Labels: map[string]string{labelManaged: "true", labelRepoDigest: name}}
	if _, err := s.imageService().Create(ctx, rec); err != nil && !errdefs.IsAlreadyExists(err) {
		return fmt.Errorf("keep image %s: %w", of.id, err)
	}
	return nil
}
