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
	// Tagged is when that host tagged the image; zero if it was requested by digest.
	Tagged time.Time `json:"tagged,omitzero"`
}

// Source is another host that offers an image. Open reads one of its blobs from offset on.
type Source struct {
	Name string
	Root ocispec.Descriptor
	Open func(ctx context.Context, blob digest.Digest, offset int64) (io.ReadCloser, error)
}
