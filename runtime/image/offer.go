package image

import (
	"context"
	"io"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Offer describes an image that a host can serve to other hosts.
type Offer struct {
	// Root is the image's manifest, or the index by whose digest a registry knows it.
	Root ocispec.Descriptor `json:"root"`
	// Tagged is when the image got the tag, on that host or the one it was copied from; zero if it was requested by digest.
	Tagged time.Time `json:"tagged,omitzero"`
	// Stored is when that host first got the image, under any name, or a later date that it came with or was tagged with.
	Stored time.Time `json:"stored,omitzero"`
	// Local means that the tag was built, loaded or set in the cluster, and neither pulled from a registry nor pushed.
	Local bool `json:"local,omitempty"`
	// Platforms are those that Root has an image for.
	Platforms []ocispec.Platform `json:"platforms,omitempty"`
	// Volumes are the paths that the image declares with VOLUME.
	Volumes []string `json:"volumes,omitempty"`
}

// Source is another host that offers an image. Open reads one of its blobs from offset on.
type Source struct {
	Name   string
	Root   ocispec.Descriptor
	Local  bool      // as in Offer
	Tagged time.Time // as in Offer
	Stored time.Time // likewise
	// Platform is the one to take. Empty means this host's.
	Platform string
	Open     func(ctx context.Context, blob digest.Digest, offset int64) (io.ReadCloser, error)
}

// Resolution is the image that a reference stands for in a cluster.
type Resolution struct {
	Ref       string             // with a digest, unless the image was not found
	Platforms []ocispec.Platform // empty if unknown
	Local     bool               // as in Offer
	Warning   string             // why this may not be the image that the user meant
	Parts     string             // whose images the processors get, if Ref joins several
	// Shadows is set if the reason for Warning is that a host has built or loaded another image under the same tag.
	Shadows bool
}

// After returns a date for a new event that is later than all earlier dates. That is now, unless a clock is or was
// wrong.
func After(now time.Time, earlier ...time.Time) time.Time {
	for _, t := range earlier {
		if !now.After(t) {
			now = t.Add(1)
		}
	}
	return now
}
