package imagestore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// description is what a manifest says of an image. It is shared, and never changed.
type description struct {
	image      image.Image // without names
	layers     []image.Layer
	isUnpacked bool // all layers are
}

// describe reads an image without its names.
func (s *Store) describe(ctx context.Context, target ocispec.Descriptor) (*description, error) {
	cs := s.client.ContentStore()
	m, err := images.Manifest(ctx, cs, target, anyOf())
	if err != nil {
		return nil, fmt.Errorf("read manifest %s: %w", target.Digest, err)
	}

	var config dockerspec.DockerOCIImage
	if err := readJSON(ctx, cs, m.Config, &config); err != nil {
		return nil, fmt.Errorf("read image configuration: %w", err)
	}

	c := config.Image
	c.Config = config.Config.ImageConfig
	d := &description{image: image.Image{
		ID:      m.Config.Digest.String(),
		Base:    digest.Digest(m.Annotations[ocispec.AnnotationBaseImageDigest]),
		Config:  c,
		Docker:  config.Config.DockerOCIImageConfigExt,
		Content: target.Size + m.Config.Size,
	}}
	if c.Created != nil {
		d.image.Created = *c.Created
	}

	// A layer that is not unpacked, or cannot be measured, counts with its compressed size.
	var unpacked int
	d.layers, unpacked, _ = s.measureLayers(ctx, c.RootFS.DiffIDs)
	d.isUnpacked = unpacked == len(d.layers)
	for i, l := range m.Layers {
		d.image.Content += l.Size
		if i < unpacked {
			d.image.Size += d.layers[i].Size
		} else {
			d.image.Size += l.Size
		}
	}
	return d, nil
}

// measureLayers returns the layers, and how many of the lowest are unpacked. The others have size 0.
func (s *Store) measureLayers(ctx context.Context, diffs []digest.Digest) (layers []image.Layer, unpacked int, _ error) {
	for _, chain := range identity.ChainIDs(slices.Clone(diffs)) { // it writes into its argument
		layers = append(layers, image.Layer{Chain: chain.String()})
	}

	sn := s.client.SnapshotService(s.snapshotter)
	for i, l := range layers {
		usage, err := sn.Usage(ctx, l.Chain)
		if errdefs.IsNotFound(err) {
			return layers, i, nil
		}
		if err != nil {
			return layers, i, fmt.Errorf("size of layer %s: %w", l.Chain, err)
		}
		layers[i].Size = usage.Size
	}
	return layers, len(layers), nil
}

// newImage returns a copy of the image that the caller may change.
func (d *description) newImage(target ocispec.Descriptor) image.Image {
	img := d.image
	img.Target = target
	img.Config.History = slices.Clone(img.Config.History)
	img.Config.RootFS.DiffIDs = slices.Clone(img.Config.RootFS.DiffIDs)

	c := &img.Config.Config
	c.Env, c.Cmd, c.Entrypoint = slices.Clone(c.Env), slices.Clone(c.Cmd), slices.Clone(c.Entrypoint)
	c.Labels, c.Volumes, c.ExposedPorts = maps.Clone(c.Labels), maps.Clone(c.Volumes), maps.Clone(c.ExposedPorts)
	if img.Labels = c.Labels; img.Labels == nil {
		img.Labels = map[string]string{}
	}

	docker := &img.Docker
	docker.Shell, docker.OnBuild = slices.Clone(docker.Shell), slices.Clone(docker.OnBuild)
	if docker.Healthcheck != nil {
		docker.Healthcheck = new(*docker.Healthcheck)
		docker.Healthcheck.Test = slices.Clone(docker.Healthcheck.Test)
	}
	return img
}
