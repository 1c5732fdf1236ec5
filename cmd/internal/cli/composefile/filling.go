package composefile

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
)

const (
	maxParts  = 64      // of a filling
	largeFile = 1 << 20 // bytes
	maxNamed  = 5       // paths in a message
)

// filling says what a path held when it filled a volume. Compared with the path, it shows the user's edits and none of the service's.
type filling struct {
	Depth int             // a part is a file or a directory this many levels below the path, or a file above those
	Parts map[string]sums // by path
}

// sums are two hashes of some files. Quick takes the size and the time of a large one for its content, so that a deploy
// reads large files only if they were touched.
type sums struct{ Quick, Full string }

// origin is the path of this client that a volume stands for.
type origin struct {
	root   string
	advice string // how changes could arrive
}

// Labels returns the labels that a volume must get when Seed fills it.
func (v Volume) Labels() map[string]string {
	all := filesIn(v.source.root)
	f := filling{Parts: map[string]sums{}}
	for _, file := range all {
		f.Depth = max(f.Depth, strings.Count(file.name, "/")+1)
	}
	for len(partsOf(all, f.Depth)) > maxParts {
		f.Depth--
	}

	for name, part := range partsOf(all, f.Depth) {
		f.Parts[name] = sums{sum(part, true), sum(part, false)}
	}
	return map[string]string{api.LabelFilling: string(marshal(f))}
}

// compareContent adds the files that have changed since they filled a volume.
func (a *Application) compareContent(v Volume, host string, there mobyvolume.Volume) {
	all := filesIn(v.source.root)
	if len(all) == 0 { // a checkout has no data
		return
	}

	var f filling
	var changed []string
	if json.Unmarshal([]byte(there.Labels[api.LabelFilling]), &f) == nil {
		changed = f.changes(all)
	} else if created, err := time.Parse(time.RFC3339, there.CreatedAt); err == nil { // 2bbf4e8 kept no record
		changed = newer(all, created.Add(time.Second)) // it has whole seconds
	}

	if len(changed) > 0 {
		a.AddUnapplied("the changes to %s do not arrive, as the volume %s on %s was filled only once: %s",
			someBelow(v.Path, changed), v.Name, host, v.source.advice)
	}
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

// changes returns the parts that were edited, added or removed.
func (f filling) changes(all []file) (names []string) {
	now := partsOf(all, max(f.Depth, 0))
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
		if d == nil || d.IsDir() && d.Name() == ".git" {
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
		levels := strings.Split(f.name, "/")
		name := cmp.Or(path.Join(levels[:min(depth, len(levels))]...), ".")
		parts[name] = append(parts[name], f)
	}
	return parts
}

// sum hashes what git would keep of some files: their owners, other modes and times differ between two checkouts.
func sum(files []file, quick bool) string {
	h := sha256.New()
	for _, f := range files {
		fmt.Fprintf(h, "%q %d %o\n", f.name, f.Size(), f.Mode()&(fs.ModeSymlink|0o100))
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
