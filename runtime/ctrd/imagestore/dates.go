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

// Dates order the images of a tag across hosts. They are a Lamport clock that keeps to the wall clock where it can: a tag that is set
// gets a date after all that are known for it. No date is ever moved back, so a clock that is wrong now cannot spoil a right one.

// labelStored on a manifest holds a date that the image has got from elsewhere than this host's clock, and that was ahead of it.
const labelStored = "minictl/stored"

// Elsewhere returns the latest date that others know for a tag, or zero. made is set unless the image comes from a registry.
type Elsewhere func(ctx context.Context, tag string, made bool) time.Time

// DateAfter makes each tag that is set later than what others know of it. Call it before the store is used.
func (s *Store) DateAfter(known Elsewhere) { s.elsewhere = known }

// knownElsewhere returns the date that a name must follow, if it is a tag and is about to be set anew with these labels.
func (s *Store) knownElsewhere(ctx context.Context, name string, labels map[string]string) time.Time {
	if s.elsewhere == nil || labels[labelTagged] != "" || strings.Contains(name, "@") || image.IsPending(name) {
		return time.Time{}
	}
	return s.elsewhere(ctx, image.Familiar(name), labels[labelRepoDigest] == "")
}

// keepDate lets the image of a record whose date is ahead of the clock keep that date, also without the name. Otherwise an earlier tag
// would pass for newer than the image.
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

// keptDate returns what keepDate has kept for a manifest, or zero.
func (s *Store) keptDate(ctx context.Context, manifest digest.Digest) time.Time {
	info, _ := s.client.ContentStore().Info(ctx, manifest) // the callers go on to use it
	at, _ := time.Parse(time.RFC3339Nano, info.Labels[labelStored])
	return at
}
