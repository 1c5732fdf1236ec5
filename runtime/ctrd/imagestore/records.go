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
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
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
	id string // digest of the image's configuration
}

// tagged returns when the image got this name.
func (r record) tagged() time.Time {
	if t, err := time.Parse(time.RFC3339Nano, r.Labels[labelTagged]); err == nil {
		return t
	}
	return r.UpdatedAt
}

// records returns all records, and their images by ID. Damaged images are logged and skipped.
func (s *Store) records(ctx context.Context) ([]record, map[string]image.Image, error) {
	all, err := s.client.ImageService().List(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("list images: %w", err)
	}

	var out []record
	byTarget := map[digest.Digest]image.Image{}
	byID := map[string]image.Image{}
	for _, rec := range all {
		img, read := byTarget[rec.Target.Digest]
		if !read {
			if img, err = s.describe(ctx, rec.Target); err != nil {
				s.log.Warn("image cannot be read: pull or load it again", "image", rec.Name, "err", err)
				continue
			}
			byTarget[rec.Target.Digest] = img
		}
		if s.foreignDigest(ctx, rec) {
			delete(rec.Labels, labelRepoDigest)
		}
		out = append(out, record{rec, img.ID})
		if sum, known := byID[img.ID]; known {
			img = sum
		}
		byID[img.ID] = named(img, rec)
	}

	// An image's parent is the local image whose manifest it names as its base.
	for id, img := range byID {
		if base := byTarget[img.Base]; base.ID != id {
			img.Parent = base.ID
			byID[id] = img
		}
	}
	return out, byID, nil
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

// describe reads an image without its names.
func (s *Store) describe(ctx context.Context, target ocispec.Descriptor) (image.Image, error) {
	cs := s.client.ContentStore()
	m, err := images.Manifest(ctx, cs, target, anyOf())
	if err != nil {
		return image.Image{}, fmt.Errorf("read manifest %s: %w", target.Digest, err)
	}

	var d dockerspec.DockerOCIImage
	if err := readJSON(ctx, cs, m.Config, &d); err != nil {
		return image.Image{}, fmt.Errorf("read image configuration: %w", err)
	}

	c := d.Image
	c.Config = d.Config.ImageConfig
	img := image.Image{
		ID:      m.Config.Digest.String(),
		Base:    digest.Digest(m.Annotations[ocispec.AnnotationBaseImageDigest]),
		Config:  c,
		Docker:  d.Config.DockerOCIImageConfigExt,
		Target:  target,
		Content: target.Size + m.Config.Size,
		Labels:  c.Config.Labels,
	}
	if c.Created != nil {
		img.Created = *c.Created
	}
	if img.Labels == nil {
		img.Labels = map[string]string{}
	}

	for _, l := range m.Layers {
		img.Content += l.Size
	}

	img.Size = s.imageSize(ctx, m, c)
	return img, nil
}

// imageSize returns the disk usage of the layers, counting the compressed size of those that are not unpacked.
func (s *Store) imageSize(ctx context.Context, m ocispec.Manifest, c ocispec.Image) int64 {
	sn := s.client.SnapshotService(s.snapshotter)
	var size int64
	for i, l := range m.Layers {
		if i < len(c.RootFS.DiffIDs) {
			if u, err := sn.Usage(ctx, chainID(c.RootFS.DiffIDs[:i+1])); err == nil {
				size += u.Size
				continue
			}
		}
		size += l.Size
	}
	return size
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
	all, err := s.Images(ctx)
	if err != nil {
		return image.Image{}, err
	}
	img, _, err := image.Find(all, ref)
	return img, err
}

// Resolve is like Image, but returns containerd's handle.
func (s *Store) Resolve(ctx context.Context, ref string) (containerd.Image, error) {
	ctx = s.ctx(ctx)
	recs, byID, err := s.records(ctx)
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

	recs, _, err := s.records(ctx)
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

	is := s.client.ImageService()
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
	if _, err := s.client.ImageService().Create(ctx, rec); err != nil && !errdefs.IsAlreadyExists(err) {
		return fmt.Errorf("keep image %s: %w", last.id, err)
	}
	return nil
}

// dropDangling removes the placeholder record of an image that has a name again.
func (s *Store) dropDangling(ctx context.Context, recs []record, target ocispec.Descriptor) error {
	for _, rec := range recs {
		if rec.Target.Digest == target.Digest && strings.HasPrefix(rec.Name, danglingPrefix) {
			if err := s.client.ImageService().Delete(ctx, rec.Name); err != nil && !errdefs.IsNotFound(err) {
				return fmt.Errorf("drop name %s: %w", rec.Name, err)
			}
		}
	}
	return nil
}

// RemoveImage untags or deletes an image by docker's rules. inUse returns the containers created from an image.
func (s *Store) RemoveImage(ctx context.Context, ref string, force bool, inUse func(id string) []image.User) ([]image.Removed, error) {
	ctx = s.ctx(ctx)
	recs, byID, err := s.records(ctx)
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

	for i, rec := range mine {
		if err := s.removeName(ctx, rec, plan, i == len(mine)-1); err != nil {
			return nil, fmt.Errorf("remove image %s: %w", image.Familiar(rec.Name), err)
		}
	}
	return plan.Steps(), nil
}

// removeName applies a removal plan to one record.
func (s *Store) removeName(ctx context.Context, rec record, plan image.Removal, last bool) error {
	is := s.client.ImageService()
	if !plan.Delete && !slices.Contains(plan.Untag, image.Familiar(rec.Name)) {
		// The record stays, but may lose its digest, which is stored as a label.
		if d := rec.Labels[labelRepoDigest]; d != "" && slices.Contains(plan.Untag, image.Familiar(d)) {
			_, err := is.Update(ctx, images.Image{Name: rec.Name, Target: rec.Target}, "labels."+labelRepoDigest)
			return err
		}
		return nil
	}

	var opts []images.DeleteOpt
	if plan.Delete && last {
		// The disk space must be free by the time the caller reports the deletion.
		opts = append(opts, images.SynchronousDelete())
	}

	if err := is.Delete(ctx, rec.Name, opts...); err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	return nil
}

// nameDangling gives an image a placeholder record, unless the image has an unmanaged record.
func (s *Store) nameDangling(ctx context.Context, id string, m ocispec.Descriptor) error {
	recs, _, err := s.records(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(recs, func(o record) bool { return o.id == id && !o.managed() }) {
		return nil
	}
	_, err = s.setName(ctx, danglingPrefix+id, m, nil)
	return err
}
