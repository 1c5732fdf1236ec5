package worker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/moby/buildkit/cache"
	cacheconfig "github.com/moby/buildkit/cache/config"
	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/exporter"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/util/compression"
	"github.com/moby/buildkit/util/progress"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
	"github.com/minictl/minictl/runtime/image"
)

// Exporter implements worker.Worker. It adds dockerd's exporter "moby", which stores the result as one of the host's
// images.
func (w *hostWorker) Exporter(name string, sm *session.Manager) (exporter.Exporter, error) {
	if name != frontend.Exporter {
		return w.Worker.Exporter(name, sm)
	}
	writer, err := w.Worker.Exporter(client.ExporterImage, sm)
	return hostExporter{writer, w}, err
}

// hostExporter lets BuildKit write an image's blobs, and the daemon name it. That way an image that loses its tag to
// the new one becomes dangling, and events are sent.
type hostExporter struct {
	writer exporter.Exporter
	w      *hostWorker
}

// Resolve implements exporter.Exporter.
func (e hostExporter) Resolve(ctx context.Context, id int, attrs map[string]string) (exporter.ExporterInstance, error) {
	var names []string
	for given := range strings.FieldsFuncSeq(attrs["name"], func(r rune) bool { return r == ',' }) {
		name, err := image.NewName(given)
		if err != nil {
			return nil, fmt.Errorf("tag %q: %w", given, err)
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	own := map[string]string{}
	maps.Copy(own, attrs)
	own["name"] = strings.Join(names, ",")
	delete(own, "push") // buildx has the daemon push afterwards

	writer, err := e.writer.Resolve(ctx, id, own)
	return hostExport{writer, e.w, names}, err
}

// hostExport is one build's export.
type hostExport struct {
	exporter.ExporterInstance
	w     *hostWorker
	names []string
}

// Export implements exporter.ExporterInstance.
func (e hostExport) Export(
	ctx context.Context, src *exporter.Source, info exporter.ExportBuildInfo,
) (map[string]string, exporter.FinalizeFunc, exporter.DescriptorReference, error) {
	// The daemon keeps the new layers until this ends, by when the image has them.
	unpacking, release := context.WithCancel(ctx)
	defer release()
	if err := e.writeLayers(unpacking, src, info.SessionID); err != nil {
		return nil, nil, nil, err
	}

	res, finalize, written, err := e.ExporterInstance.Export(ctx, src, info)
	if err != nil {
		return nil, nil, nil, err
	}
	if err := e.keep(ctx, src, info, written.Descriptor()); err != nil {
		return nil, nil, nil, errors.Join(err, written.Release())
	}
	return res, finalize, written, nil
}

// writeLayers writes the new layers, unless the client has chosen their compression.
func (e hostExport) writeLayers(ctx context.Context, src *exporter.Source, sessionID string) error {
	if e.Config().Compression() != compression.New(compression.Default) {
		return nil
	}

	done := progress.OneOff(ctx, "compressing and unpacking layers")
	return done(src.EachRef(func(ref cache.ImmutableRef) error { return e.w.writeLayers(ctx, ref, sessionID) }))
}

// keep asks the daemon to add the exported manifest to the host's images.
func (e hostExport) keep(ctx context.Context, src *exporter.Source, info exporter.ExportBuildInfo, manifest ocispec.Descriptor) error {
	if images.IsIndexType(manifest.MediaType) {
		return errors.New("an image here has one platform and no attestations: build for one --platform at a time")
	}

	if err := src.EachRef(func(ref cache.ImmutableRef) error { return e.fetchLayers(ctx, ref, info.SessionID) }); err != nil {
		return err
	}

	step := "unpacking"
	if len(e.names) > 0 {
		step = "naming to " + strings.Join(e.names, ", ")
	}

	done := progress.OneOff(ctx, step)
	_, err := e.w.daemon.call(ctx, request{Method: callKeep, Manifest: manifest, Names: e.names}, nil)
	return done(err)
}

// fetchLayers downloads the layers that no step has needed, such as those of a cache in a registry.
func (e hostExport) fetchLayers(ctx context.Context, ref cache.ImmutableRef, sessionID string) error {
	if ref == nil { // FROM scratch, and no files
		return nil
	}

	remotes, err := ref.GetRemotes(ctx, false, cacheconfig.RefConfig{Compression: e.Config().Compression()}, false, session.NewGroup(sessionID))
	if err != nil {
		return err
	}
	if lazy, ok := remotes[0].Provider.(cache.Unlazier); ok {
		return lazy.Unlazy(ctx)
	}
	return nil
}
