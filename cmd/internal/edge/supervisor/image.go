package supervisor

import (
	"context"
	"io"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/image"
)

// imageName is the repository of the reverse proxy's image. The tag is the version of the proxy's executable.
const imageName = "minictl-edge"

// ensureImage creates the image ref from the executable that is embedded in the daemon, unless the image exists.
// s.reconcileMu must be held.
func (s *Supervisor) ensureImage(ctx context.Context, ref string) error {
	if _, err := s.cfg.Images.ImageInspect(ctx, ref); !errdefs.IsNotFound(err) {
		return err // nil if the image exists
	}

	reader, writer := io.Pipe()
	defer reader.Close()
	go func() { writer.CloseWithError(s.cfg.Program.WriteRootFS(writer)) }()

	s.images[ref] = true
	return s.cfg.Images.ImageImport(ctx, reader, ref, nil, "minictl's proxy for routes", "", image.Quiet{})
}

// removeUnusedImages removes the proxy images that belong neither to a container nor to the desired version, which
// may be nil. s.reconcileMu must be held.
func (s *Supervisor) removeUnusedImages(ctx context.Context, desired *proxyVersion) error {
	containers, err := s.listContainers(ctx)
	if err != nil {
		return err
	}

	for ref := range s.images {
		isDesired := desired != nil && desired.image == ref
		isInUse := slices.ContainsFunc(containers, func(c proxyContainer) bool { return c.version.image == ref })
		if isDesired || isInUse {
			continue
		}

		delete(s.images, ref)
		if _, err := s.cfg.Images.ImageRemove(ctx, ref, true, false); err != nil && !errdefs.IsNotFound(err) {
			s.cfg.Log.Warn("remove the image of an earlier proxy", "image", ref, "err", err)
		}
	}
	return nil
}
