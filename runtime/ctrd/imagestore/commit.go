package imagestore

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// CommitOptions describe an image that is created from a container.
type CommitOptions struct {
	// Name may be empty for an unnamed image.
	Name            string
	Author, Comment string
	// CreatedBy is the container's command, for the history.
	CreatedBy string
	// Config replaces the parent's.
	Config dockerspec.DockerOCIImageConfig
}

// CommitLayer creates an image from imageID plus the layer whose tar archive write produces, and returns the new ID.
func (s *Store) CommitLayer(
	ctx context.Context, imageID string, o CommitOptions, write func(context.Context, io.Writer) error,
) (string, error) {
	name := ""
	if o.Name != "" {
		var err error
		if name, err = image.NewName(o.Name); err != nil {
			return "", fmt.Errorf("commit: %w", err)
		}
	}

	ctx, release, err := s.lease(ctx)
	if err != nil {
		return "", fmt.Errorf("commit: %w", err)
	}
	defer release()

	parent, err := s.Resolve(ctx, imageID)
	if err != nil {
		return "", fmt.Errorf("commit: %w", err)
	}
	m, c, err := readImage(ctx, s.client.ContentStore(), parent.Target())
	if err != nil {
		return "", fmt.Errorf("commit: %w", err)
	}

	layer, diffID, err := s.writeLayer(ctx, c.RootFS.DiffIDs, write)
	if err != nil {
		return "", fmt.Errorf("commit: %w", err)
	}

	now := time.Now().UTC()
	c.Created, c.Author, c.Config = &now, o.Author, o.Config
	c.RootFS.DiffIDs = append(slices.Clone(c.RootFS.DiffIDs), diffID)
	c.History = append(slices.Clone(c.History),
		ocispec.History{Created: &now, CreatedBy: o.CreatedBy, Author: o.Author, Comment: o.Comment})
	newID, err := s.createImage(ctx, name, parent.Target().Digest, append(m.Layers, layer), c)
	if err != nil {
		return "", fmt.Errorf("commit: %w", err)
	}
	return newID, nil
}

// readImage reads an image's manifest and configuration, docker's additions included.
func readImage(ctx context.Context, cs content.Provider, d ocispec.Descriptor) (m ocispec.Manifest, c dockerspec.DockerOCIImage, _ error) {
	if err := readJSON(ctx, cs, d, &m); err != nil {
		return m, c, fmt.Errorf("read manifest: %w", err)
	}
	if err := readJSON(ctx, cs, m.Config, &c); err != nil {
		return m, c, fmt.Errorf("read image configuration: %w", err)
	}
	return m, c, nil
}

// createImage writes the configuration and manifest, unpacks the new layers and names the image. base is the digest of
// the parent image's manifest, if there is one.
func (s *Store) createImage(
	ctx context.Context, name string, base digest.Digest, layers []ocispec.Descriptor, c dockerspec.DockerOCIImage,
) (string, error) {
	for i := range layers {
		layers[i] = ocispec.Descriptor{MediaType: ociLayer(layers[i].MediaType), Digest: layers[i].Digest, Size: layers[i].Size}
	}

	manifest := ocispec.Manifest{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest, Layers: layers}
	if base != "" {
		manifest.Annotations = map[string]string{ocispec.AnnotationBaseImageDigest: base.String()}
	}
	m, err := s.storeAndTie(ctx, func(ctx context.Context) (_ ocispec.Descriptor, err error) {
		if manifest.Config, err = s.writeJSON(ctx, ocispec.MediaTypeImageConfig, c); err != nil {
			return ocispec.Descriptor{}, err
		}
		return s.writeJSON(ctx, ocispec.MediaTypeImageManifest, manifest)
	})
	if err != nil {
		return "", err
	}

	id, err := s.assemble(ctx, m, layerHooks{})
	if err != nil {
		return "", err
	}
	if name == "" {
		return id, s.nameDangling(ctx, id, m)
	}

	_, err = s.setName(ctx, name, m, map[string]string{})
	return id, err
}

// ociLayer maps a docker layer media type to OCI's: a manifest must not mix the two.
func ociLayer(mediaType string) string {
	switch mediaType {
	case images.MediaTypeDockerSchema2Layer:
		return ocispec.MediaTypeImageLayer
	case images.MediaTypeDockerSchema2LayerGzip:
		return ocispec.MediaTypeImageLayerGzip
	case images.MediaTypeDockerSchema2LayerZstd:
		return ocispec.MediaTypeImageLayerZstd
	}
	return mediaType
}
