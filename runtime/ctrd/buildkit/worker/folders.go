package worker

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/moby/buildkit/cache"
	"github.com/moby/buildkit/cache/contenthash"
	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/snapshot"
	"github.com/moby/buildkit/solver"
	"github.com/moby/buildkit/source"
	"github.com/moby/buildkit/source/local"
	"github.com/moby/buildkit/util/progress"
	"github.com/moby/locker"
	"github.com/opencontainers/go-digest"
	"github.com/tonistiigi/fsutil"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/foldersync"
	"github.com/minictl/minictl/runtime/ctrd/writeback"
)

// Keys in the metadata of a cache record that is the copy of a client's folder.
const (
	keyFolder  = "minictl.folder"  // says which folder of which machine; it is indexed
	keyFilter  = "minictl.filter"  // the digest of the foldersync.Filter. It is empty while the files do not match the listing
	keyListing = "minictl.listing" // the foldersync.Listing, as gob
)

// sessionTimeout is how long BuildKit's own source waits for a client's session.
const sessionTimeout = 5 * time.Second

// folderSource fetches the folders of minictl's client with foldersync. It leaves those of other clients to BuildKit's source.
type folderSource struct {
	source.Source
	cache cache.Manager

	fetching locker.Locker // by folder and filter
	latest   sync.Map      // the ID of the record that was last fetched, by folder and filter
}

func newFolderSource(records cache.Manager) (*folderSource, error) {
	standard, err := local.NewSource(local.Opt{CacheAccessor: records})
	return &folderSource{Source: standard, cache: records}, err
}

// Resolve implements source.Source.
func (s *folderSource) Resolve(
	ctx context.Context, id source.Identifier, sm *session.Manager, v solver.Vertex,
) (source.SourceInstance, error) {
	standard, err := s.Source.Resolve(ctx, id, sm, v)
	if err != nil {
		return nil, err
	}

	folder := id.(*local.LocalIdentifier) // Resolve has rejected any other type
	// The Dockerfile and .dockerignore are fetched without comparing.
	if folder.SessionID == "" || folder.MetadataOnly || folder.Differ != fsutil.DiffMetadata {
		return standard, nil
	}
	return folderStep{SourceInstance: standard, source: s, id: folder, sessions: sm}, nil
}

// folderStep is the step that provides a folder's files.
type folderStep struct {
	source.SourceInstance
	source   *folderSource
	id       *local.LocalIdentifier
	sessions *session.Manager
}

// Snapshot implements source.SourceInstance.
func (f folderStep) Snapshot(ctx context.Context, job solver.JobContext) (cache.ImmutableRef, error) {
	waiting, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	caller, err := f.sessions.Get(waiting, f.id.SessionID, false)
	if err != nil || !foldersync.IsOffered(caller) {
		return f.SourceInstance.Snapshot(ctx, job)
	}

	filter := foldersync.Filter{Include: f.id.IncludePatterns, Exclude: f.id.ExcludePatterns, Follow: f.id.FollowPaths}
	return f.source.fetch(ctx, folderRequest{
		caller: caller, name: f.id.Name, filter: filter,
		folderKey: digest.FromString(f.id.Name + ":" + f.id.SharedKeyHint + ":" + caller.SharedKey()).Encoded(),
		filterKey: digest.FromString(fmt.Sprintf("%q", filter)).Encoded(),
	})
}

// folderRequest is a build's request for some files of a folder.
type folderRequest struct {
	caller               session.Caller
	name                 string
	filter               foldersync.Filter
	folderKey, filterKey string // the values of keyFolder and keyFilter
}

// fetch returns an up-to-date copy of a folder.
func (s *folderSource) fetch(ctx context.Context, req folderRequest) (cache.ImmutableRef, error) {
	key := req.folderKey + req.filterKey
	s.fetching.Lock(key)
	defer s.fetching.Unlock(key)

	record, err := s.idleCopy(ctx, req)
	if err != nil {
		return nil, err
	}
	if record == nil {
		if latest, isKnown := s.latest.Load(key); isKnown {
			if shared := s.shareIfCurrent(ctx, req, latest.(string)); shared != nil {
				return shared, nil
			}
		}
		if record, err = s.newCopy(ctx, req); err != nil {
			return nil, err
		}
	}

	var result cache.ImmutableRef
	if err = update(ctx, req, record); err == nil {
		result, err = record.Commit(ctx)
	}
	if err != nil {
		if record.GetString(keyFilter) == "" {
			contenthash.ClearCacheContext(record)
			_ = record.SetCachePolicyDefault() // lets Release delete it. No build takes it in any case
		}
		return nil, errors.Join(err, record.Release(context.WithoutCancel(ctx)))
	}
	s.latest.Store(key, result.ID())
	return result, nil
}

// idleCopy takes a whole copy of the folder that no build uses, if possible one with the same filter. It returns nil if there is none.
func (s *folderSource) idleCopy(ctx context.Context, req folderRequest) (cache.MutableRef, error) {
	copies, err := s.cache.Search(ctx, keyFolder+":"+req.folderKey, false)
	if err != nil {
		return nil, err
	}

	// A copy with another filter is left alone while one with this filter exists, because another build probably needs it.
	hasOtherFilter := func(c cache.RefMetadata) bool { return c.GetString(keyFilter) != req.filterKey }
	if matching := slices.DeleteFunc(slices.Clone(copies), hasOtherFilter); len(matching) > 0 {
		copies = matching
	}

	for _, c := range copies {
		record, err := s.cache.GetMutable(ctx, c.ID())
		if err != nil {
			continue
		}
		if record.GetString(keyFilter) != "" {
			return record, nil
		}
		// The worker was killed while it changed this copy.
		if err := errors.Join(record.SetCachePolicyDefault(), record.Release(ctx)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// shareIfCurrent returns a copy that another build is using, or nil if that is outdated or gone. The services of a project often
// have one context, which then crosses the network once.
func (s *folderSource) shareIfCurrent(ctx context.Context, req folderRequest, id string) cache.ImmutableRef {
	shared, err := s.cache.Get(ctx, id, nil)
	if err != nil {
		return nil
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if record, exists := shared.GetEqualMutable(); exists {
		if changes, _, err := requestChanges(ctx, req, record, nil); err == nil && changes.IsEmpty() {
			return shared
		}
	}
	_ = shared.Release(context.WithoutCancel(ctx))
	return nil
}

func (s *folderSource) newCopy(ctx context.Context, req folderRequest) (cache.MutableRef, error) {
	record, err := s.cache.New(ctx, nil, nil, cache.CachePolicyRetain,
		cache.WithRecordType(client.UsageRecordTypeLocalSource), cache.WithDescription("local source for "+req.name))
	if err != nil {
		return nil, err
	}
	if err := record.SetString(keyFolder, req.folderKey, keyFolder+":"+req.folderKey); err != nil {
		return nil, errors.Join(err, record.Release(context.WithoutCancel(ctx)))
	}
	return record, nil
}

// requestChanges asks the client how its folder differs from a copy, and also returns the copy's listing.
func requestChanges(
	ctx context.Context, req folderRequest, record cache.RefMetadata, received func(int),
) (*foldersync.Changes, foldersync.Listing, error) {
	listing := foldersync.Listing{}
	if record.GetString(keyFilter) != "" {
		stored, err := record.GetExternal(keyListing)
		if err == nil {
			err = gob.NewDecoder(bytes.NewReader(stored)).Decode(&listing)
		}
		if err != nil {
			return nil, nil, errors.Join(fmt.Errorf("read the list of cached files: %w", err), record.SetString(keyFilter, "", ""))
		}
	}

	changes, err := foldersync.Request(ctx, req.caller, req.name, req.filter, listing, received)
	return changes, listing, err
}

// update brings a copy up to date, with its listing and its checksums.
func update(ctx context.Context, req folderRequest, record cache.MutableRef) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	received, done := showTransfer(ctx, req.name)
	defer done()

	changes, listing, err := requestChanges(ctx, req, record, received)
	if err != nil || (changes.IsEmpty() && record.GetString(keyFilter) == req.filterKey) {
		return err
	}

	if err := record.SetString(keyFilter, "", ""); err != nil {
		return err
	}
	if err := applyChanges(ctx, changes, record); err != nil {
		return err
	}

	var stored bytes.Buffer
	if err := gob.NewEncoder(&stored).Encode(listing); err != nil {
		return err
	}
	if err := record.SetExternal(keyListing, stored.Bytes()); err != nil {
		return err
	}
	return record.SetString(keyFilter, req.filterKey, "")
}

func applyChanges(ctx context.Context, changes *foldersync.Changes, record cache.MutableRef) error {
	sums, err := contenthash.GetCacheContext(ctx, record)
	if err != nil {
		return err
	}
	mounts, err := record.Mount(ctx, false, nil)
	if err != nil {
		return err
	}
	mounter := snapshot.LocalMounter(mounts)
	dir, err := mounter.Mount()
	if err != nil {
		return err
	}

	stopWriteback := writeback.Start(ctx, dir) // the end of the next step syncs the disk
	err = changes.Apply(ctx, dir, foldersync.Checksums{NewHash: contenthash.NewFromStat, HandleChange: sums.HandleChange})
	stopWriteback()
	if err := errors.Join(err, mounter.Unmount()); err != nil {
		return err
	}
	return contenthash.SetCacheContext(ctx, record, sums)
}

// showTransfer shows the bytes that have arrived as the step's progress, as BuildKit's source does.
func showTransfer(ctx context.Context, name string) (received func(bytes int), done func()) {
	out, _, _ := progress.NewFromContext(ctx)
	status := progress.Status{Action: "transferring", Started: new(time.Now())}
	show := func() { _ = out.Write("transferring "+name+":", status) }
	show()

	received = func(bytes int) {
		status.Current += bytes
		show()
	}
	done = func() {
		status.Completed = new(time.Now())
		show()
		_ = out.Close()
	}
	return received, done
}
