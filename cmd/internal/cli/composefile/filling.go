package composefile

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

const (
	maxParts  = 64      // of a filling
	largeFile = 1 << 20 // bytes
	maxNamed  = 5       // paths in a message
)

// Labels returns the labels that a volume must get when Seed fills it.
func (v Volume) Labels(ctx context.Context) map[string]string {
	all := filesIn(v.source.root)
	f := manifest.Filling{Parts: map[string]manifest.Sums{}}
	for _, file := range all {
		f.Depth = max(f.Depth, strings.Count(file.name, "/")+1)
	}
	for len(partsOf(all, f.Depth)) > maxParts {
		f.Depth--
	}

	shared, _ := splitIgnored(ctx, v.source.root, all)
	sharedParts := partsOf(shared, f.Depth)
	for name, part := range partsOf(all, f.Depth) {
		sums := manifest.Sums{Quick: sum(part, true), Full: sum(part, false)}
		if len(sharedParts[name]) < len(part) {
			sums.Shared = sum(sharedParts[name], false)
		}
		f.Parts[name] = sums
	}
	recorded := manifest.Manifest{Filling: &f, Access: v.source.mountedAccess(), IsUnowned: v.source.isUnowned}
	if packed, err := v.source.pack(); err == nil {
		recorded.Deployed = packed.tree.Digest()
	}
	return recorded.Labels(v.source.labels)
}

// changesSinceFilling returns the files below root that have changed since they filled a volume. That shows the user's edits, and
// none of the service's. unsure has those that may differ only because git ignores them.
func changesSinceFilling(ctx context.Context, source *origin, there mobyvolume.Volume) (edited, unsure []string) {
	all := filesIn(source.root)
	if len(all) == 0 { // a checkout has no data
		return nil, nil
	}
	shared, ignored := splitIgnored(ctx, source.root, all)

	if f := manifest.FromLabels(there.Labels).Filling; f != nil {
		sharedParts, ignoredParts := partsOf(shared, f.Depth), partsOf(ignored, f.Depth)
		for _, name := range changedParts(*f, all) {
			was := f.Parts[name]
			switch {
			case isOfFileManager(name):
			case sum(sharedParts[name], false) != cmp.Or(was.Shared, was.Full, sum(nil, false)):
				edited = append(edited, name)
			case len(ignoredParts[name]) > 0:
				unsure = append(unsure, name)
			}
		}
	} else if created, err := time.Parse(time.RFC3339, there.CreatedAt); err == nil { // no deploy has filled it
		created = created.Add(time.Second) // it has whole seconds
		edited, unsure = newer(shared, created), newer(ignored, created)
	}

	// A path that git ignores as a whole, and that no service writes to, is a build's output, such as ./dist.
	if len(shared) == 0 && len(source.mounts) == 0 {
		return append(edited, unsure...), nil
	}
	return edited, unsure
}

// newer returns the names of the files that were modified after a time.
func newer(all []file, than time.Time) (names []string) {
	for _, f := range all {
		if f.ModTime().After(than) {
			names = append(names, f.name)
		}
	}
	return names
}

// someBelow lists the first of a tree's files by their whole paths.
func someBelow(root string, names []string) string {
	var paths []string
	for _, name := range names {
		paths = append(paths, strings.TrimSuffix(root+"/"+name, "/."))
	}
	return some(paths)
}

// changedParts returns the parts that were edited, added or removed.
func changedParts(f manifest.Filling, all []file) (names []string) {
	now := partsOf(all, f.Depth)
	for name, part := range now {
		if was := f.Parts[name]; was.Quick != sum(part, true) && was.Full != sum(part, false) {
			names = append(names, name)
		}
	}
	for name := range maps.Keys(f.Parts) {
		if now[name] == nil {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}

// some lists the first of many names.
func some(names []string) string {
	if len(names) <= maxNamed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
}

// file is a regular file or a link in a tree.
type file struct {
	fs.FileInfo
	at   string // on this client
	name string // from the tree's root; "." if it is that
}

// filesIn lists a tree's files, as far as they can be read. Git's own change without any edit, and are left out.
func filesIn(root string) (all []file) {
	root, err := filepath.EvalSymlinks(root)
	if err != nil {
		return nil
	}

	_ = filepath.WalkDir(root, func(at string, d fs.DirEntry, _ error) error {
		if d == nil || d.IsDir() && d.Name() == filetree.GitDir {
			return fs.SkipDir
		}
		if info, err := d.Info(); err == nil && info.Mode().Type()&^fs.ModeSymlink == 0 {
			all = append(all, file{info, at, strings.ToValidUTF8(below(root, at), "?")})
		}
		return nil
	})
	return all
}

// partsOf groups files by the first levels of their names.
func partsOf(all []file, depth int) map[string][]file {
	parts := map[string][]file{}
	for _, f := range all {
		name := filetree.PartOf(f.name, depth)
		parts[name] = append(parts[name], f)
	}
	return parts
}

// sum hashes what git would keep of some files: their owners, other modes and times differ between two checkouts.
func sum(files []file, quick bool) string {
	h := sha256.New()
	for _, f := range files {
		filetree.WriteSumHeader(h, f.name, f.Size(), f.Mode())
		switch {
		case !f.Mode().IsRegular():
			link, _ := os.Readlink(f.at)
			fmt.Fprint(h, link)
		case quick && f.Size() > largeFile:
			fmt.Fprint(h, f.ModTime().UnixNano())
		default:
			if content, err := os.Open(f.at); err == nil { // one that cannot be read any more counts as changed
				_, _ = io.Copy(h, content)
				_ = content.Close()
			}
		}
	}
	return fmt.Sprintf("%.8x", h.Sum(nil))
}
