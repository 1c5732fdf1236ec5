package build

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/foldersync"
	"github.com/minictl/minictl/runtime/image"
)

// sources are the files and images that a build reads.
type sources struct {
	dockerfile []byte
	folders    []folderRead
	files      []*source         // of the folders
	images     map[string]string // by the names that the Dockerfile has for them
	opaque     bool              // there may be more
}

// source is a file, a folder or a link of a context.
type source struct {
	foldersync.File
	context, dir string // the context's name, and its path on this machine
	content
	bytesRead int64 // 0 if the content was known
}

// content is what a digest covers of a source, besides its path. It is stored; see contentsVersion.
type content struct {
	Permissions  fs.FileMode // with the file's type
	Link         string
	Capabilities []byte
	Sum          []byte
}

func (f *source) key() contentKey { return contentKey{f.dir, f.Fingerprint} }

func (f *source) path() string { return filepath.Join(f.dir, f.Path) }

// folderRead says which paths a build reads of a context that is a folder.
type folderRead struct {
	name, dir string
	paths     []string
	ignore    string // a file whose patterns go before the folder's own, or ""
}

// sources lists what a build of a folder reads. If the Dockerfile does not tell, it lists the folder. inline is for -f -.
func (o *options) sources(ctx context.Context, where, inline string) (sources, error) {
	s, err := o.sourcesWithoutFiles(where, inline)
	if err != nil {
		return s, err
	}
	for _, folder := range s.folders {
		if err := s.addFiles(ctx, folder); err != nil && !s.opaque {
			return s, err
		}
	}
	return s, nil
}

// sourcesWithoutFiles reads only the Dockerfile.
func (o *options) sourcesWithoutFiles(where, inline string) (s sources, err error) {
	file := cmp.Or(o.file, filepath.Join(where, "Dockerfile"))
	s.dockerfile = []byte(inline)
	if file != "-" {
		if s.dockerfile, err = os.ReadFile(file); errors.Is(err, fs.ErrNotExist) && filepath.Base(file) == "Dockerfile" {
			s.dockerfile, err = os.ReadFile(filepath.Join(filepath.Dir(file), "dockerfile"))
		}
		if err != nil {
			return s, err
		}
	}

	read := reads{}
	known, err := readsOf(s.dockerfile, o.target, o.givenArgs())
	maps.Copy(read, known)
	if s.images, s.opaque = map[string]string{}, err != nil; s.opaque {
		read[""] = []string{"."}
	}

	named := o.namedContexts()
	for _, key := range slices.Sorted(maps.Keys(read)) {
		name, isStage := strings.CutPrefix(key, stagePrefix)
		from, isNamed := named[image.TagOf(name)]

		switch ref, isImage := strings.CutPrefix(from, imageScheme); {
		case name == "":
			s.folders = append(s.folders, folderRead{dir: where, paths: read[key], ignore: file + ".dockerignore"})
		case isImage:
			s.images[name] = ref
		case isNamed && isFolder(from):
			s.folders = append(s.folders, folderRead{name: name, dir: from, paths: read[key]})
		case isNamed:
			s.opaque = true
		case !isStage:
			s.images[name] = name
		}
	}
	return s, nil
}

// namedContexts returns the sources of --build-context, by their names as tags.
func (o *options) namedContexts() map[string]string {
	named := map[string]string{}
	for _, entry := range o.contexts {
		if name, from, _ := strings.Cut(entry, "="); image.TagOf(name) != "" {
			named[image.TagOf(name)] = from
		}
	}
	return named
}

func (o *options) givenArgs() map[string]string {
	args := map[string]string{}
	for _, arg := range o.args.GetSlice() {
		if name, value, set := strings.Cut(arg, "="); set {
			args[name] = value
		}
	}
	return args
}

// addFiles adds the files that the builder would ask for.
func (s *sources) addFiles(ctx context.Context, folder folderRead) error {
	patterns, err := ignored(folder.ignore, filepath.Join(folder.dir, ".dockerignore"))
	if err != nil {
		return err
	}

	only := foldersync.Filter{Exclude: patterns}
	if !slices.Contains(folder.paths, ".") {
		only.Follow = folder.paths
	}

	files, err := foldersync.List(ctx, folder.dir, only)
	for _, file := range files {
		s.files = append(s.files, &source{File: file, context: folder.name, dir: folder.dir})
	}
	return err
}

// capabilities is the attribute that setcap sets.
const capabilities = "security.capability"

const readBuffer = 128 << 10

// read sets the content of the files. It opens only those that are not known, adds them, and returns them.
func (s sources) read(ctx context.Context, known contents) ([]*source, error) {
	var unknown []*source
	for _, f := range s.files {
		var isKnown bool
		if f.content, isKnown = known[f.key()]; !isKnown {
			unknown = append(unknown, f)
		}
	}

	var next atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for range runtime.NumCPU() {
		g.Go(func() error {
			buffer := make([]byte, readBuffer)
			for i := next.Add(1) - 1; i < int64(len(unknown)); i = next.Add(1) - 1 {
				if err := cmp.Or(unknown[i].read(buffer), ctx.Err()); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}

	for _, f := range unknown {
		known[f.key()] = f.content
	}
	return unknown, nil
}

// digest sums up files that were read. Like BuildKit's cache keys it covers neither times nor owners, nor where the folder is. Of the
// extended attributes it covers only capabilities, since the others differ between machines.
func (s sources) digest(view fileView) digest.Digest {
	sum := digest.Canonical.Digester()
	fmt.Fprintf(sum.Hash(), "%q %q\n", s.dockerfile, s.images)
	for _, f := range s.files {
		path, mode := view(f)
		fmt.Fprintf(sum.Hash(), "%q %q %o %q %x %x\n", f.context, path, uint32(mode), f.Link, f.Sum, f.Capabilities)
	}
	return sum.Digest()
}

func (f *source) read(buffer []byte) error {
	stat, err := f.Stat(f.dir)
	if err != nil {
		return err
	}
	f.content = content{Permissions: fs.FileMode(stat.Mode), Link: stat.Linkname, Capabilities: stat.Xattrs[capabilities]}
	if !f.Permissions.IsRegular() {
		return nil
	}

	file, err := os.Open(f.path())
	if err != nil {
		return err
	}
	defer file.Close()

	sum := sha256.New()
	f.bytesRead, err = io.CopyBuffer(sum, struct{ io.Reader }{file}, buffer) // a File would allocate a buffer of its own
	f.Sum = sum.Sum(nil)
	return err
}
