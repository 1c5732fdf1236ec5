// Package bundle describes an archive of images that keeps their digests, as an off-site backup has one.
package bundle

import (
	"context"
	"errors"
	"io"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// ErrNowhere means that the cluster does not have an image, as for a service that has never run.
var ErrNowhere = errors.New("no host has pulled it")

// Image is an image in a backup. Its JSON form is stored there.
type Image struct {
	Ref  string             `json:"ref"`
	Root ocispec.Descriptor `json:"root"`
	// Manifests are the platforms' images that the backup has, if Root is an index.
	Manifests []ocispec.Descriptor `json:"manifests,omitempty"`
	Platforms []ocispec.Platform   `json:"platforms,omitempty"`
	// Tagged is set if a user's tag referred to the image.
	Tagged time.Time `json:"tagged,omitzero"`
}

// Builder collects the images of an archive.
type Builder interface {
	// Add adds an image. It fails if that is on no host that is up.
	Add(ctx context.Context, ref string) error
	// Images returns what was added, except for the images in Unreadable.
	Images() []Image
	// Size returns the bytes of the images, counting shared layers once.
	Size() int64
	// Write writes the archive, a tar of an OCI layout. It leaves out an image with a blob that no host can give.
	Write(ctx context.Context, w io.Writer) error
	// Unreadable returns the images that the last Write has left out, by reference, each with the cause.
	Unreadable() map[string]error
}
