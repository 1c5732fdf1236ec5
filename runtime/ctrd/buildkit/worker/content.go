package worker

import (
	"context"
	"errors"
	"fmt"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/opencontainers/go-digest"
)

// leasingStore adds each committed blob to its writer's lease, which protects the blob from garbage collection.
//
// containerd's content service omits that if a commit names the digest of a blob that exists: it just answers "already
// exists". Many builds write the same blob, such as an empty layer, and pruning the older build's cache would delete it
// under the newer.
type leasingStore struct {
	content.Store
	leases leases.Manager // must use the context's namespace, as Store does
}

// Writer implements content.Store.
func (s leasingStore) Writer(ctx context.Context, opts ...content.WriterOpt) (content.Writer, error) {
	writer, err := s.Store.Writer(ctx, opts...)
	id, hasLease := leases.FromContext(ctx)
	if err != nil || !hasLease {
		return writer, err
	}
	return leasingWriter{Writer: writer, leases: s.leases, lease: leases.Lease{ID: id}}, nil
}

type leasingWriter struct {
	content.Writer
	leases leases.Manager
	lease  leases.Lease
}

// Commit implements content.Writer. The blob is leased first, so that no collection can come between the two steps.
func (w leasingWriter) Commit(ctx context.Context, size int64, expected digest.Digest, opts ...content.Opt) error {
	// Without an expected digest, containerd does not look for an existing blob first, and leases it in any case.
	if expected != "" {
		blob := leases.Resource{Type: "content", ID: expected.String()}
		if err := w.leases.AddResource(ctx, w.lease, blob); err != nil {
			return errors.Join(fmt.Errorf("lease blob %s: %w", expected, err), w.Close()) // a Commit always closes
		}
	}
	return w.Writer.Commit(ctx, size, expected, opts...)
}
