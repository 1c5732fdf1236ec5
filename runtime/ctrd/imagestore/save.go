package imagestore

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/containerd/containerd/v2/core/images/archive"
	"github.com/distribution/reference"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// Save writes images to w as one tar that is valid both as an OCI layout and in docker save's format. A reference
// without a tag means all tags, and an ID saves the image unnamed. It writes nothing if any image is missing.
func (s *Store) Save(ctx context.Context, refs []string, w io.Writer) error {
	ctx, release, err := s.lease(ctx)
	if err != nil {
		return fmt.Errorf("save images: %w", err)
	}
	defer release()

	recs, byID, err := s.records(ctx)
	if err != nil {
		return err
	}

	var opts []archive.ExportOpt
	all := newestFirst(byID)
	for _, ref := range refs {
		exports, err := exportsOf(recs, all, ref)
		if err != nil {
			return err
		}
		for _, e := range exports {
			// Keep the blobs from garbage collection, in case the image is removed during the export.
			if err := s.leaseBlob(ctx, e.manifest); err != nil {
				return fmt.Errorf("save %s: %w", ref, err)
			}
			opts = append(opts, archive.WithManifest(e.manifest, e.names...))
		}
	}

	if err := archive.Export(ctx, s.client.ContentStore(), w, opts...); err != nil {
		return fmt.Errorf("save images: %w", err)
	}
	return nil
}

// export is one manifest in a saved archive.
type export struct {
	manifest ocispec.Descriptor
	names    []string
}

// exportsOf returns the manifests and names to export for one reference.
func exportsOf(recs []record, all []image.Image, ref string) ([]export, error) {
	if names := image.Tags(all, ref); len(names) > 0 { // ref is a repository without a tag
		var out []export
		for _, rec := range recs {
			if _, ok := names[image.Familiar(rec.Name)]; ok {
				out = append(out, export{manifest: bare(rec.Target), names: []string{rec.Name}})
			}
		}
		return out, nil
	}

	img, byID, err := image.Find(all, ref)
	if err != nil {
		return nil, err
	}

	named, err := image.ParseName(ref)
	for _, rec := range recs {
		switch {
		case rec.id != img.ID: // a name of another image
		case byID || err != nil || strings.Contains(ref, "@"): // an ID or a digest gives no tag to save
			return []export{{manifest: bare(rec.Target)}}, nil
		case rec.Name == reference.TagNameOnly(named).String():
			return []export{{manifest: bare(rec.Target), names: []string{rec.Name}}}, nil
		}
	}
	return nil, image.NotFound(ref)
}
