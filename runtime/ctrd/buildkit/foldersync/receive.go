package foldersync

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/buildkit/session"
	"github.com/opencontainers/go-digest"
	"github.com/tonistiigi/fsutil"
	"github.com/tonistiigi/fsutil/types"
)

// Listing has the fingerprints of the files in the builder's copy of a folder, by their paths.
type Listing map[string]Fingerprint

// Changes is the difference between a client's folder and a Listing, while it is being received.
type Changes struct {
	in      *gob.Decoder
	have    Listing
	summary summary
	chunk   []byte
}

// Request asks a client what has changed in one of its folders. The exchange lasts until ctx ends. received is told of each message.
func Request(
	ctx context.Context, client session.Caller, folder string, filter Filter, have Listing, received func(bytes int),
) (*Changes, error) {
	stream, err := client.Conn().NewStream(client.Context(ctx), new(streamDesc(nil)), session.MethodURL(serviceName, methodName))
	if err != nil {
		return nil, err
	}
	return requestOn(&byteStream{messages: stream, received: received}, folder, filter, have)
}

func requestOn(client io.ReadWriter, folder string, filter Filter, have Listing) (*Changes, error) {
	if err := gob.NewEncoder(client).Encode(request{Folder: folder, Filter: filter, Have: slices.Collect(maps.Values(have))}); err != nil {
		return nil, err
	}
	c := &Changes{in: gob.NewDecoder(client), have: have}
	return c, c.in.Decode(&c.summary)
}

// IsEmpty reports whether the copy is up to date.
func (c *Changes) IsEmpty() bool { return len(c.summary.Outdated) == 0 && !c.summary.HasNew }

// Checksums keeps the digests from which BuildKit computes its cache keys.
type Checksums struct {
	NewHash      fsutil.ContentHasher
	HandleChange fsutil.ChangeFunc // gets an fs.FileInfo with the method Digest
}

// Apply changes the copy in dir, its checksums, and the Listing that was given to Request. After an error none of them is usable.
func (c *Changes) Apply(ctx context.Context, dir string, sums Checksums) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	if err := c.removeOutdated(root, sums); err != nil {
		return err
	}
	return c.addNew(ctx, root, sums)
}

func (c *Changes) removeOutdated(root *os.Root, sums Checksums) error {
	slices.Sort(c.summary.Outdated)
	isOutdated := map[string]bool{}
	for path, fingerprint := range c.have {
		if _, isListed := slices.BinarySearch(c.summary.Outdated, fingerprint); isListed {
			isOutdated[path] = true
			delete(c.have, path)
		}
	}

	for path := range isOutdated {
		// A folder takes its entries along. If BuildKit were told of them too, it would take a file in the folder's place for a
		// folder, and fail to compute its cache keys.
		if isOutdated[filepath.Dir(path)] {
			continue
		}
		if err := root.RemoveAll(path); err != nil {
			return err
		}
		if err := sums.HandleChange(fsutil.ChangeKindDelete, path, nil, nil); err != nil {
			return err
		}
	}
	return nil
}

func (c *Changes) addNew(ctx context.Context, root *os.Root, sums Checksums) error {
	var sum hash.Hash // of the current file
	disk, err := fsutil.NewDiskWriter(ctx, root.Name(), fsutil.DiskWriterOpt{
		SyncDataCb: func(_ context.Context, _ string, file io.WriteCloser) error {
			return c.copyContent(io.MultiWriter(file, sum))
		},
	})
	if err != nil {
		return err
	}

	var order fsutil.Validator // keeps the paths inside root, because each follows its parent folder
	for {
		var e entry
		if err := c.in.Decode(&e); err != nil {
			return err
		}
		if e.Stat == nil {
			return disk.Wait(ctx)
		}

		path, info := e.Stat.Path, &fsutil.StatInfo{Stat: e.Stat}
		if path == "." { // the validator accepts it, and a link in root's place would lead all later entries elsewhere
			return errors.New("the client has sent an entry for the folder itself")
		}
		if err := order.HandleChange(fsutil.ChangeKindAdd, path, info, checkHardLink(root, e.Stat)); err != nil {
			return err
		}
		if sum, err = sums.NewHash(e.Stat.Clone()); err != nil {
			return err
		}
		if err := disk.HandleChange(fsutil.ChangeKindAdd, path, info, nil); err != nil {
			return err
		}
		if err := sums.HandleChange(fsutil.ChangeKindAdd, path, hashedInfo{info, digest.NewDigest(digest.SHA256, sum)}, nil); err != nil {
			return err
		}
		c.have[path] = e.Fingerprint
	}
}

// checkHardLink refuses a hard link to anything outside root, or to a symbolic link.
func checkHardLink(root *os.Root, stat *types.Stat) error {
	if stat.Linkname == "" || fs.FileMode(stat.Mode).Type() == fs.ModeSymlink {
		return nil
	}
	target, err := root.Lstat(stat.Linkname)
	if err != nil || target.Mode().Type() == fs.ModeSymlink || !filepath.IsLocal(stat.Linkname) {
		return fmt.Errorf("%s is a hard link to %s, which is no file of the folder", stat.Path, stat.Linkname)
	}
	return nil
}

func (c *Changes) copyContent(to io.Writer) error {
	for {
		if err := c.in.Decode(&c.chunk); err != nil || len(c.chunk) == 0 {
			return err
		}
		if _, err := to.Write(c.chunk); err != nil {
			return err
		}
	}
}

type hashedInfo struct {
	fs.FileInfo
	digest digest.Digest
}

// Digest implements contenthash.Hashed.
func (h hashedInfo) Digest() digest.Digest { return h.digest }
