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
	// Stored is when the offering host first got the image, under any name. If the image arrived or was tagged with a
	// date ahead of that host's clock, Stored is that later date, so that hosts agree on which image is newer.
	Stored time.Time `json:"stored,omitzero"`
	// Local means that the tag was built, loaded or set in the cluster, and neither pulled from a registry nor pushed.
	Local bool `json:"local,omitempty"`
	// Requests is empty if the image was requested by digest.
	Requests Requests `json:"requests,omitzero"`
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
	// Platform selects the image to fetch if Root has several. Empty means this host's platform.
	Platform string
	Open     func(ctx context.Context, blob digest.Digest, offset int64) (io.ReadCloser, error)
}

// Resolution is the image that a reference stands for in a cluster.
type Resolution struct {
	Ref       string             // with a digest, unless the image was not found
	Platforms []ocispec.Platform // empty if unknown
	Local     bool               // as in Offer
	Warning   string             // why this may not be the image that the user meant
	// Parts is set if Ref is an index that combines several hosts' images for different CPU architectures. It is a
	// message that tells the user which host's image each architecture gets.
	Parts string
	// Shadows is set if the reason for Warning is that a host has built or loaded another image under the same tag.
	Shadows bool
}

// After returns a date for a new event that is later than all earlier dates. That is now, unless a clock is or was
// wrong.
func After(now time.Time, earlier ...time.Time) time.Time {
	for _, t := range earlier {
		if !now.After(t) {
			now = t.Add(1) // one nanosecond is enough to sort after t
		}
	}
	return now
}
