package imagestore

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/imageconfig"
	"github.com/minictl/minictl/runtime/image"
)

// Import makes an image of one layer from a root file system's tar, plain or compressed. ref may be empty. changes are
// the Dockerfile instructions of --change. Import returns the image's ID.
func (s *Store) Import(
	ctx context.Context, in io.Reader, ref string, changes []string, message, platform string, p image.Progress,
) (string, error) {
	name := ""
	var err error
	if ref != "" {
		if name, err = image.NewName(ref); err != nil {
			return "", fmt.Errorf("import image: %w", err)
		}
	}

	plat := platforms.DefaultSpec()
	if platform != "" {
		if plat, err = platforms.Parse(platform); err != nil {
			return "", fmt.Errorf("import image: %w: %w", err, errdefs.ErrInvalidArgument)
		}
	}

	now := time.Now().UTC()
	c := dockerspec.DockerOCIImage{
		Image: ocispec.Image{Created: &now, Platform: plat, History: []ocispec.History{{Created: &now, Comment: message}}},
	}
	if err := imageconfig.Change(&c.Config, changes); err != nil {
		return "", fmt.Errorf("import image: %w", err)
	}

	ctx, release, err := s.lease(ctx) // keeps the blobs from garbage collection until the image has a name
	if err != nil {
		return "", fmt.Errorf("import image: %w", err)
	}
	defer release()

	var id string
	err = s.withSpaceGuard(ctx, func(ctx context.Context) (err error) {
		id, err = s.importLayer(ctx, in, name, c)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("import image: %w", err)
	}

	p.Status(id, "", 0, 0)
	return id, nil
}

// importLayer stores layer, configuration and manifest, unpacks and names the image.
func (s *Store) importLayer(ctx context.Context, in io.Reader, name string, c dockerspec.DockerOCIImage) (string, error) {
	b := bufio.NewReader(in)
	if _, err := b.Peek(1); errors.Is(err, io.EOF) {
		b = bufio.NewReader(bytes.NewReader(make([]byte, 1024))) // empty input means an image without files: an empty tar
	}

	flat, err := decompress(ctx, b)
	if err != nil {
		return "", err
	}
	defer flat.Close()

	layer, err := s.writeStream(ctx, ocispec.MediaTypeImageLayer, contextReader{ctx, flat})
	if err != nil {
		return "", err
	}

	c.RootFS = ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{layer.Digest}}
	config, err := s.writeJSON(ctx, ocispec.MediaTypeImageConfig, c)
	if err != nil {
		return "", err
	}

	m, err := s.writeJSON(ctx, ocispec.MediaTypeImageManifest, ocispec.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest,
		Config: config, Layers: []ocispec.Descriptor{layer},
	})
	if err != nil {
		return "", err
	}

	id, err := s.assemble(ctx, m, layerHooks{})
	if err != nil {
		// An invalid layer is detected only here, when it is unpacked.
		return "", fmt.Errorf("%w: %w", err, errdefs.ErrInvalidArgument)
	}
	if name == "" {
		return id, s.nameDangling(ctx, id, m)
	}

	_, err = s.setName(ctx, name, m, map[string]string{})
	return id, err
}
