package imagestore

import (
	"context"

	containerd "github.com/containerd/containerd/v2/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/diskspace"
)

// The tests that need a containerd are external, because package ctrd, which starts it, imports this one.

func (s *Store) Client() *containerd.Client { return s.client }

func (s *Store) WithNamespace(ctx context.Context) context.Context { return s.ctx(ctx) }

func (s *Store) SetClient(client *containerd.Client) { s.client = client }

func (s *Store) SetBatch(batch func(context.Context, func(context.Context) error) error) {
	s.batch = batch
}

func (s *Store) SetDisk(fs diskspace.FileSystem) { s.disk = fs }

func (s *Store) WriteJSON(ctx context.Context, mediaType string, v any) (ocispec.Descriptor, error) {
	return s.writeJSON(ctx, mediaType, v)
}

// CountCollections counts the garbage collections that the store waits for.
func (s *Store) CountCollections() *int {
	count, collect := new(int), s.collect
	s.collect = func(ctx context.Context) error { *count++; return collect(ctx) }
	return count
}

// ForgetChecks does to the store's memory of its layers what a power cut does.
func (s *Store) ForgetChecks() { s.catalog.checked.Clear() }
