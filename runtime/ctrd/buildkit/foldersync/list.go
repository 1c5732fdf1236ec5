package foldersync

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	continuity "github.com/containerd/continuity/fs"
	"github.com/tonistiigi/fsutil"
	"github.com/tonistiigi/fsutil/types"
	"golang.org/x/sync/errgroup"
)

// Filter selects files of a folder, with the patterns of fsutil.FilterOpt.
type Filter struct{ Include, Exclude, Follow []string }

// Fingerprint changes whenever a file may have changed. That of a folder does not cover its entries.
type Fingerprint uint64

// File is a file, a folder or a link.
type File struct {
	Path        string // in the listed folder, with this system's separators
	Mode        fs.FileMode
	Fingerprint Fingerprint

	inode    uint64
	isLinked bool   // the inode has several names
	hardLink string // the first Path with the same inode, if that is another
}

// List returns the files of a folder in the order of a walk. It reads only their attributes.
func List(ctx context.Context, dir string, filter Filter) ([]File, error) {
	return Folder{Dir: dir}.list(ctx, filter, time.Now)
}

func (d Folder) list(ctx context.Context, filter Filter, now func() time.Time) ([]File, error) {
	all, err := fsutil.NewFS(d.Dir)
	if err != nil {
		return nil, err
	}
	selected, err := fsutil.NewFilterFS(namesOnly{all},
		&fsutil.FilterOpt{IncludePatterns: filter.Include, ExcludePatterns: filter.Exclude, FollowPaths: filter.Follow})
	if err != nil {
		return nil, err
	}

	var files []File
	err = selected.Walk(ctx, "", func(path string, _ fs.DirEntry, err error) error {
		files = append(files, File{Path: path})
		return err
	})
	if err != nil {
		return nil, err
	}

	var g errgroup.Group
	for part := range slices.Chunk(files, len(files)/runtime.GOMAXPROCS(0)+1) {
		g.Go(func() error { return d.describe(part, now) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}

	files = slices.DeleteFunc(files, func(f File) bool { return f.Path == "" })
	relate(files)
	return files, nil
}

// describe fills in what each file's own attributes tell. It clears the Path of a file that is gone.
func (d Folder) describe(files []File, now func() time.Time) error {
	for i := range files {
		f := &files[i]
		listed := now()
		info, err := os.Lstat(join(d.Dir, f.Path))
		if errors.Is(err, fs.ErrNotExist) {
			f.Path = ""
			continue
		}
		if err != nil {
			return err
		}

		f.Mode = d.modeFor(info.Mode())
		if f.Mode.IsDir() {
			f.Fingerprint = fingerprint(f.Path, uint64(f.Mode))
			continue
		}

		f.inode, f.isLinked = continuity.GetLinkInfo(info)
		changed := changeTime(info)
		f.Fingerprint = fingerprint(f.Path,
			uint64(f.Mode), f.inode, uint64(info.Size()), uint64(info.ModTime().UnixNano()), uint64(changed.UnixNano()))
		if mayChangeUnseen(changed, listed) {
			f.Fingerprint = fingerprint(rand.Text())
		}
	}
	return nil
}

// mayChangeUnseen reports whether a file has changed so recently that a further change could get the same time.
func mayChangeUnseen(changed, listed time.Time) bool {
	tick := 20 * time.Millisecond // of the clock that kernels use for files
	if changed.Nanosecond() == 0 {
		tick = 2 * time.Second // the file system may keep no more
	}
	return listed.Sub(changed).Abs() < tick
}

// relate finds the hard links. It makes each fingerprint cover those of the file's folder and of the link's target, because the
// builder cannot replace those and keep the file.
func relate(files []File) {
	folders := map[string]Fingerprint{}
	firstNames := map[uint64]*File{}
	for i := range files {
		f := &files[i]
		var target Fingerprint
		if first := firstNames[f.inode]; f.isLinked && first != nil {
			f.hardLink, target = first.Path, first.Fingerprint
		} else if f.isLinked && f.Mode.Type() != fs.ModeSymlink {
			firstNames[f.inode] = f
		}

		f.Fingerprint = fingerprint("", uint64(f.Fingerprint), uint64(folders[filepath.Dir(f.Path)]), uint64(target))
		if f.Mode.IsDir() {
			folders[f.Path] = f.Fingerprint
		}
	}
}

func fingerprint(text string, numbers ...uint64) Fingerprint {
	data := make([]byte, 0, 256)
	for _, n := range numbers {
		data = binary.LittleEndian.AppendUint64(data, n)
	}
	sum := sha256.Sum256(append(data, text...))
	return Fingerprint(binary.LittleEndian.Uint64(sum[:]))
}

// join does not clean dir, in which ".." may follow a link.
func join(dir, path string) string { return dir + string(filepath.Separator) + path }

// Stat returns all that a build gets to know of a file in dir, apart from its content. As with BuildKit's client, root owns it.
func (f File) Stat(dir string) (*types.Stat, error) {
	stat, err := fsutil.Stat(join(dir, f.Path))
	if err != nil {
		return nil, err
	}
	if stat.IsDir() != f.Mode.IsDir() {
		return nil, fmt.Errorf("%s was replaced while it was read: try again", f.Path)
	}

	stat.Path, stat.Uid, stat.Gid = f.Path, 0, 0
	if f.hardLink != "" {
		stat.Linkname = f.hardLink
	}
	return stat, nil
}

// namesOnly spares a filter the system calls for each file's attributes. The filter needs only the targets of symbolic links.
type namesOnly struct{ fsutil.FS }

// Walk implements fsutil.FS.
func (n namesOnly) Walk(ctx context.Context, target string, visit fs.WalkDirFunc) error {
	return n.FS.Walk(ctx, target, func(path string, entry fs.DirEntry, err error) error {
		if entry != nil && entry.Type() != fs.ModeSymlink {
			entry = &fsutil.DirEntryInfo{Stat: &types.Stat{Path: path, Mode: uint32(entry.Type())}}
		}
		return visit(path, entry, err)
	})
}
