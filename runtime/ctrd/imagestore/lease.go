package imagestore

import (
	"context"

	"github.com/containerd/containerd/v2/core/leases"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// lease keeps the garbage collector from all that is stored with the returned context, until release is called.
func (s *Store) lease(ctx context.Context) (_ context.Context, release func(), _ error) {
	ctx, done, err := s.client.WithLease(s.ctx(ctx))
	if err != nil {
		return nil, nil, err
	}

	return ctx, func() {
		_ = done(context.WithoutCancel(ctx)) // it expires in a day
		s.released()
	}, nil
}

// leaseLayer adds an unpacked layer to the lease that ctx must have. The layer need not exist yet.
func (s *Store) leaseLayer(ctx context.Context, chainID string) error {
	id, _ := leases.FromContext(ctx)
	layer := leases.Resource{ID: chainID, Type: "snapshots/" + s.snapshotter}
	return s.client.LeasesService().AddResource(ctx, leases.Lease{ID: id}, layer)
}

// leaseBlob adds a blob to the lease that ctx must have. With a manifest, all of the image's blobs outlast the removal of its names.
func (s *Store) leaseBlob(ctx context.Context, blob ocispec.Descriptor) error {
	id, _ := leases.FromContext(ctx)
	resource := leases.Resource{ID: blob.Digest.String(), Type: "content"}
	return s.client.LeasesService().AddResource(ctx, leases.Lease{ID: id}, resource)
}
