package imagestore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// A containerd image record is one name of an image. Our records always target a single-platform manifest, never an
// index, so that a name's meaning does not depend on which other platforms are stored. A record's name is a normalized
// reference, or danglingPrefix plus the ID for an unnamed image.
const (
	danglingPrefix = "dangling@"
	// labelRepoDigest holds the repository@digest that the registry reported. The digest may be that of an index.
	labelRepoDigest = "minictl/repo-digest"
	// labelTagged holds the date at which a name was set, and overrides the record's UpdatedAt. Without it, a fresh
	// copy of another host's old tag would appear to be the cluster's newest, and a new tag could appear older than a
	// tag that was dated by a wrong clock.
	labelTagged = "minictl/tagged"
)

// anyPlatform matches every manifest, since a record targets only one.
type anyPlatform struct{ platforms.MatchComparer }

// Match implements platforms.Matcher.
func (anyPlatform) Match(ocispec.Platform) bool { return true }

func anyOf() platforms.MatchComparer { return anyPlatform{platforms.Default()} }

// record is one name together with the image it names. A record is managed if the host has created it for a service,
// and will remove it when nothing needs it. All other records are a user's.
type record struct {
	images.Image
	id           string // digest of the image's configuration
	*description        // nil unless the record comes from the catalog
}

// tagged returns when the image got this name.
func (r record) tagged() time.Time {
	if t, err := time.Parse(time.RFC3339Nano, r.Labels[labelTagged]); err == nil {
		return t
	}
	return r.UpdatedAt
}

// imagesOf returns the images of records by ID. It finds their parents among the other records.
func imagesOf(recs, others []record) map[string]image.Image {
	ids := map[digest.Digest]string{} // by manifest
	for _, rec := range others {
		ids[rec.Target.Digest] = rec.id
	}

	byID := map[string]image.Image{}
	for _, rec := range recs {
		img, known := byID[rec.id]
		if !known {
			img = rec.newImage(rec.Target)
		}
		// An image's parent is the local image whose manifest it names as its base.
		if parent := ids[img.Base]; parent != img.ID {
			img.Parent = parent
		}
		byID[rec.id] = named(img, rec.Image)
	}
	return byID
}

// foreignDigest reports whether a record's registry digest is known to be another image's. Earlier versions of minictl
// kept the digest when a tag moved.
func (s *Store) foreignDigest(ctx context.Context, rec images.Image) bool {
	_, d, _ := strings.Cut(rec.Labels[labelRepoDigest], "@")
	if d == "" || d == rec.Target.Digest.String() {
		return false
	}

	var index ocispec.Index
	if err := readJSON(ctx, s.client.ContentStore(), ocispec.Descriptor{Digest: digest.Digest(d)}, &index); err != nil {
		return false
	}
	// A nested index is not searched, and is assumed to contain the manifest.
	return !slices.ContainsFunc(index.Manifests, func(m ocispec.Descriptor) bool {
		return m.Digest == rec.Target.Digest || images.IsIndexType(m.MediaType)
	})
}

// named adds a record's names to the image it belongs to.
func named(img image.Image, rec images.Image) image.Image {
	add := func(names []string, name string) []string {
		if i, found := slices.BinarySearch(names, name); !found {
			names = slices.Insert(names, i, name)
		}
		return names
	}
	if !strings.HasPrefix(rec.Name, danglingPrefix) && !strings.Contains(rec.Name, "@") {
		img.RepoTags = add(img.RepoTags, image.Familiar(rec.Name))

		at := rec.UpdatedAt
		// The host also rewrites a managed record when the tag has not changed, so UpdatedAt is misleading there.
		if r := (record{Image: rec}); r.managed() || r.tagged().After(at) {
			at = r.tagged()
		}
		if at.After(img.Tagged) {
			img.Tagged = at
		}
	}

	if d := rec.Labels[labelRepoDigest]; d != "" {
		img.RepoDigests = add(img.RepoDigests, image.Familiar(d))
	}
	return img
}

// Images lists this host's images, newest first.
func (s *Store) Images(ctx context.Context) ([]image.Image, error) {
	_, byID, err := s.records(s.ctx(ctx))
	if err != nil {
		return nil, err
	}
	return newestFirst(byID), nil
}

func newestFirst(byID map[string]image.Image) []image.Image {
	all := make([]image.Image, 0, len(byID))
	for _, i := range byID {
		all = append(all, i)
	}
	slices.SortFunc(all, func(a, b image.Image) int {
		return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.ID, b.ID))
	})
	return all
}

// Image finds an image by name, name:tag, name@digest, ID or ID prefix. For a missing image it returns
// errdefs.ErrNotFound with docker's text.
func (s *Store) Image(ctx context.Context, ref string) (image.Image, error) {
	// Drop removes an unused managed name, and perhaps its image. The running Drop is read first, because one that ends
	// during the search may remove what the search has found.
	drop := s.pendingDrop.Load()

	img, err := s.findImage(ctx, ref)
	if err != nil || drop == nil || drop.imageID != img.ID {
		return img, err
	}

	// The Drop may have found the image unused before the caller, a deploy, recorded that it needs the image. Wait to
	// see whether the image survives.
	select {
	case <-drop.done:
		return s.findImage(ctx, ref)
	case <-ctx.Done():
		return image.Image{}, ctx.Err()
	}
}

func (s *Store) findImage(ctx context.Context, ref string) (image.Image, error) {
	_, byID, err := s.recordsOf(s.ctx(ctx), ref)
	if err != nil {
		return image.Image{}, err
	}
	img, _, err := image.Find(newestFirst(byID), ref)
	return img, err
}

// Resolve is like Image, but returns containerd's handle.
func (s *Store) Resolve(ctx context.Context, ref string) (containerd.Image, error) {
	ctx = s.ctx(ctx)
	recs, byID, err := s.recordsOf(ctx, ref)
	if err != nil {
		return nil, err
	}

	img, _, err := image.Find(newestFirst(byID), ref)
	if err != nil {
		return nil, err
	}

	for _, rec := range recs {
		if rec.id == img.ID {
			return containerd.NewImageWithPlatform(s.client, rec.Image, anyOf()), nil
		}
	}
	return nil, image.NotFound(ref)
}

// Tag adds a name to an image, taking it from any image that had it.
func (s *Store) Tag(ctx context.Context, ref, target string) error {
	name, err := image.NewName(target)
	if err != nil {
		return fmt.Errorf("tag image: %w", err)
	}
	img, err := s.Resolve(ctx, ref)
	if err != nil {
		return err
	}
	_, err = s.setName(s.ctx(ctx), name, img.Target(), nil)
	return err
}

// setName points name at target and returns the ID of the image that had the name before, if any. An image that loses
// its last name is kept as dangling. If labels is nil, a name that has this target already keeps its registry digest.
func (s *Store) setName(
	ctx context.Context, name string, target ocispec.Descriptor, labels map[string]string,
) (displaced string, err error) {
	// This is the latest date at which the tag was set in the rest of the cluster. Finding it may ask other hosts.
	elsewhere := s.knownElsewhere(ctx, name, labels)

	s.naming.Lock()
	defer s.naming.Unlock()

	recs, _, err := s.recordsWith(ctx, key{nameKey, name}, key{digestKey, target.Digest.String()})
	if err != nil {
		return "", err
	}

	var old record
	for _, rec := range recs {
		if rec.Name == name {
			old = rec
		}
	}

	same := old.Target.Digest == target.Digest
	if old.Name != "" && !same {
		if err := s.keepDisplaced(ctx, recs, old, labels[labelRepoDigest]); err != nil {
			return "", err
		}
		displaced = old.id
	}

	// A pull for a service does not turn a user's name into a managed name. compose build does so on purpose, by
	// tagging the image again, because a builder cannot mark a name as managed. That case is recognized by nil labels,
	// which Tag passes, and by IsPrepared: the name is made ahead of the service that will use it.
	isHandedOver := labels == nil && image.IsPrepared(ctx)
	staysUsers := same && !old.managed() && !isHandedOver

	rec := record{Image: images.Image{Name: name, Target: target, Labels: map[string]string{}}}
	if labels[labelRepoDigest] == "" {
		rec.Labels[labelMade] = "true"
	}
	if labels == nil && same {
		labels = map[string]string{labelRepoDigest: old.Labels[labelRepoDigest]}
	}
	// The name must be dated after all its earlier dates. That takes a label only if one of them is ahead of the clock.
	now := time.Now()
	at := image.After(now, old.tagged(), elsewhere)
	if at.After(now) {
		rec.Labels[labelTagged] = at.Format(time.RFC3339Nano)
	}
	if staysUsers && image.IsManaged(ctx) {
		// One stack's pull must not renew the user's request, which is meant for the other stacks too.
		rec.Labels[labelTagged] = old.tagged().Format(time.RFC3339Nano)
		rec.Labels[labelMade] = old.Labels[labelMade]
	}
	maps.Copy(rec.Labels, labels)
	rec.recordRequests(ctx, old, at)
	if err := s.keepDate(ctx, rec); err != nil {
		return "", err
	}
	// A pending name is the temporary tag of a running deploy. IsManaged means that the request is made for a service.
	if image.IsPending(name) || image.IsManaged(ctx) && !staysUsers {
		rec.Labels[labelManaged] = "true"
		if image.IsPrepared(ctx) {
			rec.Labels[labelPrepared] = "true"
		}
	}

	is := s.imageService()
	if _, err = is.Create(ctx, rec.Image); errdefs.IsAlreadyExists(err) {
		_, err = is.Update(ctx, rec.Image, "target", "labels")
	}
	if err != nil {
		return "", fmt.Errorf("name image %s: %w", name, err)
	}
	// The host may remove a managed name at any time, so a user's dangling record has to stay.
	if rec.managed() {
		return displaced, nil
	}
	return displaced, s.dropDangling(ctx, recs, target)
}

// keepDisplaced keeps the old image of a name that is about to move. The old image keeps its registry digest, because a
// service may be pinned to it. The exception is a digest that the new image has too: both images are then platforms of
// the same index.
func (s *Store) keepDisplaced(ctx context.Context, recs []record, old record, repoDigest string) error {
	if old.Labels[labelRepoDigest] == repoDigest {
		old.Labels = map[string]string{labelManaged: old.Labels[labelManaged]}
	}
	if old.managed() {
		return s.keepByDigest(ctx, old.byDigest(), old)
	}
	return s.keepDangling(ctx, recs, old, old.Labels)
}

// keepDangling names an image by its ID when the given name is the last one it has from a user.
func (s *Store) keepDangling(ctx context.Context, recs []record, last record, labels map[string]string) error {
	if slices.ContainsFunc(recs, func(o record) bool { return o.id == last.id && o.Name != last.Name && !o.managed() }) {
		return nil
	}
	rec := images.Image{Name: danglingPrefix + last.id, Target: last.Target, Labels: labels}
	if _, err := s.imageService().Create(ctx, rec); err != nil && !errdefs.IsAlreadyExists(err) {
		return fmt.Errorf("keep image %s: %w", last.id, err)
	}
	return nil
}

// dropDangling removes the placeholder record of an image that has a name again.
func (s *Store) dropDangling(ctx context.Context, recs []record, target ocispec.Descriptor) error {
	for _, rec := range recs {
		if rec.Target.Digest == target.Digest && strings.HasPrefix(rec.Name, danglingPrefix) {
			if err := s.imageService().Delete(ctx, rec.Name); err != nil && !errdefs.IsNotFound(err) {
				return fmt.Errorf("drop name %s: %w", rec.Name, err)
			}
		}
	}
	return nil
}

// RemoveImage untags or deletes an image by docker's rules. inUse returns the containers created from an image.
func (s *Store) RemoveImage(ctx context.Context, ref string, force bool, inUse func(id string) []image.User) ([]image.Removed, error) {
	ctx = s.ctx(ctx)
	recs, byID, err := s.recordsOf(ctx, ref)
	if err != nil {
		return nil, err
	}

	plan, err := image.PlanRemoval(newestFirst(byID), ref, force, inUse)
	if err != nil {
		return nil, err
	}

	var mine []record
	for _, rec := range recs {
		if rec.id == plan.Image.ID {
			mine = append(mine, rec)
		}
	}

	// An image that loses all its names but is not to be deleted needs a dangling record, or containerd would collect
	// it. keepDangling is shown only one record, so that it does not count the other names that are about to go.
	stays := func(rec record) bool { return !slices.Contains(plan.Untag, image.Familiar(rec.Name)) }
	if !plan.Delete && !slices.ContainsFunc(mine, stays) {
		if err := s.keepDangling(ctx, mine[:1], mine[0], nil); err != nil {
			return nil, err
		}
	}

	for _, rec := range mine {
		if err := s.removeName(ctx, rec, plan); err != nil {
			return nil, fmt.Errorf("remove image %s: %w", image.Familiar(rec.Name), err)
		}
	}
	if plan.Delete {
		if err := s.collectDeleted(ctx, mine[0].layers); err != nil {
			return nil, err
		}
	}
	return plan.Steps(), nil
}

// removeName applies a removal plan to one record.
func (s *Store) removeName(ctx context.Context, rec record, plan image.Removal) error {
	is := s.imageService()
	if !plan.Delete && !slices.Contains(plan.Untag, image.Familiar(rec.Name)) {
		// The record stays, but may lose its digest, which is stored as a label.
		if d := rec.Labels[labelRepoDigest]; d != "" && slices.Contains(plan.Untag, image.Familiar(d)) {
			_, err := is.Update(ctx, images.Image{Name: rec.Name, Target: rec.Target}, "labels."+labelRepoDigest)
			return err
		}
		return nil
	}

	if err := is.Delete(ctx, rec.Name); err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	return nil
}

// nameDangling gives an image a placeholder record, unless the image has an unmanaged record.
func (s *Store) nameDangling(ctx context.Context, id string, m ocispec.Descriptor) error {
	recs, _, err := s.recordsWith(ctx, key{idKey, id})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(recs, func(o record) bool { return o.id == id && !o.managed() }) {
		return nil
	}
	_, err = s.setName(ctx, danglingPrefix+id, m, nil)
	return err
}
