package imagestore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/runtime/image"
)

// catalog tells which records a look-up has to read, so that its cost does not grow with the number of images.
//
// containerd's records remain the truth, because another program may change them. A look-up reads the records that it returns,
// and one that finds nothing reads all.
type catalog struct {
	mu           sync.Mutex
	isComplete   bool                           // all records have been read
	entries      map[string]entry               // by the record's name
	names        map[key]map[string]bool        // the records that have a key
	descriptions map[digest.Digest]*description // by manifest, of the entries whose layers are all unpacked

	checked sync.Map // the chain IDs of the layers whose files this process has counted; see intact
}

// entry is what the catalog knows of a record.
type entry struct {
	manifest   digest.Digest
	repoDigest string // the record's label
	isForeign  bool   // the result of foreignDigest
	keys       []key
}

// key is something by which records are looked up.
type key struct {
	kind  keyKind
	value string
}

type keyKind int

const (
	nameKey   keyKind = iota
	idKey             // the image's ID
	prefixKey         // the beginning of the ID
	digestKey         // of the manifest, or of the index that the registry has
	layerKey          // the chain ID of one of the layers
)

// keysOf returns the keys of all that a user's reference may mean.
func keysOf(ref string) []key {
	var keys []key
	if name, err := image.Normalize(ref); err == nil {
		keys = append(keys, key{nameKey, name}, key{digestKey, image.DigestOf(name).String()})
	}

	id := "sha256:" + strings.TrimPrefix(ref, "sha256:")
	switch {
	case digest.Digest(id).Validate() == nil:
		keys = append(keys, key{idKey, id})
	case image.IsID(id):
		keys = append(keys, key{prefixKey, id})
	}
	return keys
}

// namesWith returns the names of the records that may have a key. c.mu must be held.
func (c *catalog) namesWith(k key) (names []string) {
	switch k.kind {
	case nameKey:
		return []string{k.value}
	case prefixKey:
		for other, with := range c.names {
			if other.kind == idKey && strings.HasPrefix(other.value, k.value) {
				names = slices.AppendSeq(names, maps.Keys(with))
			}
		}
		return names
	}
	return slices.Collect(maps.Keys(c.names[k]))
}

// add enters a record, in place of any of that name. c.mu must be held.
func (c *catalog) add(name string, e entry, d *description) {
	c.remove(name)

	e.keys = []key{{idKey, d.image.ID}, {digestKey, e.manifest.String()}}
	if e.repoDigest != "" {
		e.keys = append(e.keys, key{digestKey, image.DigestOf(e.repoDigest).String()})
	}
	for _, l := range d.layers {
		e.keys = append(e.keys, key{layerKey, l.Chain})
	}

	c.entries[name] = e
	for _, k := range e.keys {
		if c.names[k] == nil {
			c.names[k] = map[string]bool{}
		}
		c.names[k][name] = true
	}
}

// remove drops a record, if the catalog has it. c.mu must be held.
func (c *catalog) remove(name string) {
	e := c.entries[name]
	delete(c.entries, name)
	for _, k := range e.keys {
		delete(c.names[k], name)
		if len(c.names[k]) == 0 {
			delete(c.names, k)
			c.checked.Delete(k.value)
		}
	}
	if c.names[key{digestKey, e.manifest.String()}] == nil {
		delete(c.descriptions, e.manifest)
	}
}

// layerSizes returns the disk usage of the described layers, by chain ID.
func (c *catalog) layerSizes() map[string]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()

	sizes := map[string]int64{}
	for _, d := range c.descriptions {
		for _, l := range d.layers {
			sizes[l.Chain] = l.Size
		}
	}
	return sizes
}

// records returns all records, and their images by ID. Damaged images are logged and skipped.
func (s *Store) records(ctx context.Context) ([]record, map[string]image.Image, error) {
	s.catalog.mu.Lock()
	recs, err := s.readAll(ctx)
	s.catalog.mu.Unlock()
	return recs, imagesOf(recs, recs), err
}

// recordsWith is like records, for only those images that have a record with one of the keys.
func (s *Store) recordsWith(ctx context.Context, keys ...key) ([]record, map[string]image.Image, error) {
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()

	if !s.catalog.isComplete {
		if _, err := s.readAll(ctx); err != nil {
			return nil, nil, err
		}
	}

	matches, err := s.readWith(ctx, keys)
	if err != nil {
		return nil, nil, err
	}

	var ids, bases []key
	for _, rec := range matches {
		ids = append(ids, key{idKey, rec.id})
	}
	recs, err := s.readWith(ctx, ids)
	if err != nil {
		return nil, nil, err
	}

	for _, rec := range recs {
		bases = append(bases, key{digestKey, rec.image.Base.String()})
	}
	parents, err := s.readWith(ctx, bases)
	return recs, imagesOf(recs, parents), err
}

// recordsOf is like records, but may leave out the images that ref cannot mean.
func (s *Store) recordsOf(ctx context.Context, ref string) ([]record, map[string]image.Image, error) {
	recs, byID, err := s.recordsWith(ctx, keysOf(ref)...)
	if err != nil {
		return nil, nil, err
	}
	if _, _, err := image.Find(newestFirst(byID), ref); errdefs.IsNotFound(err) {
		return s.records(ctx)
	}
	return recs, byID, nil
}

// readAll reads all records, and brings the catalog up to date. Its lock must be held.
func (s *Store) readAll(ctx context.Context) (recs []record, _ error) {
	all, err := s.client.ImageService().List(ctx)
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}

	listed := map[string]bool{}
	for _, stored := range all {
		listed[stored.Name] = true
		if rec, ok := s.enter(ctx, stored); ok {
			recs = append(recs, rec)
		}
	}
	for name := range s.catalog.entries {
		if !listed[name] {
			s.catalog.remove(name)
		}
	}

	// An image that was skipped is tried again whenever its name is looked up, or nothing is found.
	s.catalog.isComplete = true
	return recs, ctx.Err()
}

// readWith reads the records that have one of the keys, sorted by name. The catalog's lock must be held.
func (s *Store) readWith(ctx context.Context, keys []key) (recs []record, _ error) {
	names, seen := map[string]bool{}, map[key]bool{}
	for _, k := range keys {
		if !seen[k] {
			for _, name := range s.catalog.namesWith(k) {
				names[name] = true
			}
		}
		seen[k] = true
	}

	for _, name := range slices.Sorted(maps.Keys(names)) {
		stored, err := s.client.ImageService().Get(ctx, name)
		if errdefs.IsNotFound(err) {
			s.catalog.remove(name)
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read image %s: %w", name, err)
		}
		if rec, ok := s.enter(ctx, stored); ok {
			recs = append(recs, rec)
		}
	}
	return recs, ctx.Err()
}

// enter adds a record to the catalog, whose lock must be held. It returns false if the image cannot be read.
func (s *Store) enter(ctx context.Context, stored images.Image) (_ record, ok bool) {
	ctx = context.WithoutCancel(ctx) // what is entered serves later callers too
	c, manifest := &s.catalog, stored.Target.Digest

	d := c.descriptions[manifest]
	if d == nil {
		var err error
		if d, err = s.describe(ctx, stored.Target); err != nil {
			s.log.Warn("image cannot be read: pull or load it again", "image", stored.Name, "err", err)
			c.remove(stored.Name)
			return record{}, false
		}
	}

	e := c.entries[stored.Name]
	if repoDigest := stored.Labels[labelRepoDigest]; e.manifest != manifest || e.repoDigest != repoDigest {
		e = entry{manifest: manifest, repoDigest: repoDigest, isForeign: s.foreignDigest(ctx, stored)}
		c.add(stored.Name, e, d)
	}
	if d.isUnpacked { // otherwise its size is yet to change
		c.descriptions[manifest] = d
	}

	if e.isForeign {
		delete(stored.Labels, labelRepoDigest)
	}
	return record{Image: stored, id: d.image.ID, description: d}, true
}

// imageService returns containerd's records. All changes must be made through it.
func (s *Store) imageService() images.Store { return catalogedRecords{s.client.ImageService(), s} }

// catalogedRecords tells the catalog of each change.
type catalogedRecords struct {
	images.Store
	owner *Store
}

// Create implements images.Store.
func (r catalogedRecords) Create(ctx context.Context, rec images.Image) (images.Image, error) {
	defer r.changed(ctx, rec.Name)
	return r.Store.Create(ctx, rec)
}

// Update implements images.Store.
func (r catalogedRecords) Update(ctx context.Context, rec images.Image, fields ...string) (images.Image, error) {
	defer r.changed(ctx, rec.Name)
	return r.Store.Update(ctx, rec, fields...)
}

// Delete implements images.Store.
func (r catalogedRecords) Delete(ctx context.Context, name string, opts ...images.DeleteOpt) error {
	defer r.changed(ctx, name)
	return r.Store.Delete(ctx, name, opts...)
}

// changed reads the record again, since the order of concurrent changes is known only to containerd.
func (r catalogedRecords) changed(ctx context.Context, name string) {
	c := &r.owner.catalog
	c.mu.Lock()
	defer c.mu.Unlock()

	if _, err := r.owner.readWith(ctx, []key{{nameKey, name}}); err != nil {
		c.isComplete = false
	}
}
