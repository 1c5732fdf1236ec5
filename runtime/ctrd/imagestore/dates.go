package imagestore

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/runtime/image"
)

// Hosts may have different images under one tag. A tag's date, the time at which it was set, decides which image is the
// newest. The dates form a Lamport clock that follows the wall clock where possible: setting a tag gives it a date
// after all dates known for that tag, even if that lies in the future. Dates never move back, so a wrong clock cannot
// spoil a correct date.

// labelStored on a manifest holds a date of the image that was ahead of this host's clock; see keepDate.
const labelStored = "minictl/stored"

// Elsewhere returns the latest date that the rest of the cluster knows for a tag, or zero. made is true if the tag's
// new image was built, loaded or tagged in the cluster, and false if it comes from a registry.
type Elsewhere func(ctx context.Context, tag string, made bool) time.Time

// DateAfter makes each new tag's date later than the date that known returns. Call it before the store is used.
func (s *Store) DateAfter(known Elsewhere) { s.elsewhere = known }

// knownElsewhere returns the latest date that other hosts know for a tag. It returns zero for a name that is not a tag
// or is the temporary tag of a running deploy, and if labels already hold a date.
func (s *Store) knownElsewhere(ctx context.Context, name string, labels map[string]string) time.Time {
	if s.elsewhere == nil || labels[labelTagged] != "" || strings.Contains(name, "@") || image.IsPending(name) {
		return time.Time{}
	}
	return s.elsewhere(ctx, image.Familiar(name), labels[labelRepoDigest] == "")
}

// keepDate copies the date of an image name (rec) to the image's manifest if the date is ahead of the clock, so that
// the date outlives the name. Otherwise the image would be dated by when this host stored it, and a tag that was set
// earlier, but also dated in the future, would appear newer than the image.
func (s *Store) keepDate(ctx context.Context, rec record) error {
	at, d := rec.tagged(), rec.Target.Digest
	if !at.After(time.Now()) || !at.After(s.keptDate(ctx, d)) {
		return nil
	}

	info := content.Info{Digest: d, Labels: map[string]string{labelStored: at.Format(time.RFC3339Nano)}}
	if _, err := s.client.ContentStore().Update(ctx, info, "labels."+labelStored); err != nil {
		return fmt.Errorf("date image %s: %w", image.Familiar(rec.Name), err)
	}
	return nil
}

// keptDate returns the date that keepDate has stored for a manifest, or zero.
func (s *Store) keptDate(ctx context.Context, manifest digest.Digest) time.Time {
	info, _ := s.client.ContentStore().Info(ctx, manifest) // the callers' own use of the manifest reports errors
	at, _ := time.Parse(time.RFC3339Nano, info.Labels[labelStored])
	return at
}
