package worker

import (
	"context"
	"io"
	"sync"

	"github.com/moby/buildkit/cache"
	cacheconfig "github.com/moby/buildkit/cache/config"
	"github.com/moby/buildkit/session"
	bkcompression "github.com/moby/buildkit/util/compression"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/runtime/compression"
)

// writeLayers makes the blobs that a build's result lacks, before BuildKit's exporter would do so on one processor. The daemon
// unpacks each layer meanwhile, lowest first, and keeps them until ctx ends.
func (w *hostWorker) writeLayers(ctx context.Context, result cache.ImmutableRef, sessionID string) error {
	if result == nil { // FROM scratch, and no files
		return nil
	}

	layers := result.LayerChain()
	defer layers.Release(context.WithoutCancel(ctx))

	var below []digest.Digest
	for _, layer := range layers {
		if w.recordMetadata(layer.ID(), keyBlob) == "" {
			if err := w.writeLayer(ctx, layer, below, sessionID); err != nil {
				return err
			}
		}
		below = append(below, digest.Digest(w.recordMetadata(layer.ID(), keyDiffID)))
	}
	return nil
}

func (w *hostWorker) writeLayer(ctx context.Context, layer cache.ImmutableRef, below []digest.Digest, sessionID string) error {
	gzip := &layerGzip{Type: bkcompression.Gzip, unpack: func() io.WriteCloser { return w.daemon.unpack(ctx, below) }}
	_, err := layer.GetRemotes(ctx, true, cacheconfig.RefConfig{Compression: bkcompression.New(gzip)}, false, session.NewGroup(sessionID))
	return err
}

// layerGzip is BuildKit's gzip with a faster writer, which also passes the plain archive on.
type layerGzip struct {
	bkcompression.Type
	unpack func() io.WriteCloser
}

// NeedsComputeDiffBySelf implements compression.Type. containerd's diff service would use its own gzip.
func (*layerGzip) NeedsComputeDiffBySelf(bkcompression.Config) bool { return true }

// Compress implements compression.Type.
func (g *layerGzip) Compress(context.Context, bkcompression.Config) (bkcompression.Compressor, bkcompression.Finalizer) {
	return func(blob io.Writer, _ string) (io.WriteCloser, error) {
		gzip, unpack := compression.NewGzipWriter(blob), g.unpack()
		return layerWriter{Writer: io.MultiWriter(gzip, unpack), close: sync.OnceValue(func() error {
			defer unpack.Close()
			return gzip.Close()
		})}, nil
	}, nil
}

type layerWriter struct {
	io.Writer
	close func() error
}

// Close implements io.Closer. BuildKit calls it twice.
func (w layerWriter) Close() error { return w.close() }
