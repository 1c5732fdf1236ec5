package upload

import (
	"archive/tar"
	"compress/gzip"
	"fmt"
	"io"
	"path"

	"github.com/minictl/minictl/cmd/internal/api"
)

// whiteoutPrefix marks a layer's entry that removes a file of the layers below.
const whiteoutPrefix = ".wh."

// maxLayers is well below what overlayfs can mount.
const maxLayers = 40

// Change leads from an image to a tree.
type Change struct {
	// Bytes is the size of the files that must be sent.
	Bytes int64
	// Flatten is set if the image would have too many layers, more outdated content than present one, or an outdated sensitive file.
	Flatten bool

	result  Listing
	changed map[string]bool // also the directories above a changed or removed file
	removed []string        // without what was below those
}

// Compare compares a tree with the listing of an image. isSensitive tells the names of the files that must not stay in a lower layer.
func Compare(base Listing, walk Walk, isSensitive func(name string) bool) (*Change, error) {
	before := base.byName()
	files, err := list(walk)
	if err != nil {
		return nil, err
	}

	c := &Change{result: Listing{Files: files}, changed: map[string]bool{}}
	var presentBytes int64
	for _, f := range files {
		presentBytes += f.Size
		if !f.equal(before[string(f.Name)]) {
			c.markChanged(string(f.Name))
			c.Bytes += f.Size
		}
	}

	hidesSensitive := false
	after := c.result.byName()
	for _, f := range base.Files {
		name := string(f.Name)
		now, stays := after[name]
		if !stays && after[path.Dir(name)].Type == tar.TypeDir {
			c.removed = append(c.removed, name)
			c.markChanged(path.Dir(name))
		}
		isOutdated := !stays || now.Digest != f.Digest
		hidesSensitive = hidesSensitive || isOutdated && isSensitive(path.Base(name))
	}

	c.result.Layers = base.Layers + 1
	c.result.Bytes = base.Bytes + c.Bytes
	c.Flatten = c.result.Layers > maxLayers || c.result.Bytes > 2*presentBytes || hidesSensitive
	if c.Flatten {
		c.result.Layers = 1
		c.result.Bytes = presentBytes
	}
	return c, nil
}

// markChanged also marks the directories above a file, because a layer without them would reset their owners and modes.
func (c *Change) markChanged(name string) {
	for ; !c.changed[name]; name = path.Dir(name) {
		c.changed[name] = true
	}
}

// IsEmpty reports whether the image has the tree already.
func (c *Change) IsEmpty() bool { return len(c.changed) == 0 }

// WriteLayer writes the change as a gzipped tar archive, which ends with the new listing.
func (c *Change) WriteLayer(w io.Writer) error {
	zip, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	archive := tar.NewWriter(zip)
	for _, f := range c.result.Files {
		if c.changed[string(f.Name)] {
			if err := f.writeTo(archive); err != nil {
				return err
			}
		}
	}
	for _, name := range c.removed {
		whiteout := path.Join(api.UploadFiles, path.Dir(name), whiteoutPrefix+path.Base(name))
		if err := archive.WriteHeader(&tar.Header{Name: whiteout}); err != nil {
			return err
		}
	}

	listing := c.result.encode()
	if err := archive.WriteHeader(&tar.Header{Name: api.UploadListing, Mode: 0o600, Size: int64(len(listing))}); err != nil {
		return err
	}
	if _, err := archive.Write(listing); err != nil {
		return err
	}
	if err := archive.Close(); err != nil {
		return err
	}
	return zip.Close()
}

func (f File) header() *tar.Header {
	return &tar.Header{
		Name: path.Join(api.UploadFiles, string(f.Name)), Linkname: string(f.Link), Typeflag: f.Type,
		Mode: f.Mode, Uid: f.UID, Gid: f.GID, Size: f.Size, ModTime: f.modTime,
	}
}

func (f File) writeTo(archive *tar.Writer) error {
	if err := archive.WriteHeader(f.header()); err != nil || f.Size == 0 {
		return err
	}
	sent, err := f.copyTo(archive)
	if err == nil && sent != f.Digest { // the listing would hide that edit from all later deploys
		return fmt.Errorf("%s has changed meanwhile: deploy again", f.localPath)
	}
	return err
}
