package handback

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The modes that a checkout has under the usual umask. Files with these modes get this user's umask instead, as in a checkout.
const defaultFileMode, defaultDirMode fs.FileMode = 0o644, 0o755

// tree has files, directories and symbolic links by their paths, with slashes. It may lack the parents of an entry.
type tree map[string]entry

type entry struct {
	mode     fs.FileMode
	data     []byte // a file's content, or a link's target
	uid, gid int
}

// names returns the paths, each after its parents.
func (t tree) names() []string { return slices.Sorted(maps.Keys(t)) }

// add adds an entry, unless the path has one: mounts may overlap each other and the compose files.
func (t tree) add(name string, e entry) {
	if _, exists := t[name]; !exists {
		t[name] = e
	}
}

// entryOfFile returns the entry of a config that is one file. file is nil if no container has it.
func entryOfFile(file *swarm.ConfigReferenceFileTarget, data []byte) entry {
	e := entry{mode: defaultFileMode, data: data}
	if file != nil {
		e.mode = file.Mode.Perm()
		e.uid, _ = strconv.Atoi(file.UID) // the service would not run otherwise
		e.gid, _ = strconv.Atoi(file.GID)
	}
	return e
}

// readArchive reads a gzipped tar archive. Unlike filetree.FromArchive, it keeps the owners and the entry for the root.
func readArchive(data []byte) (tree, error) {
	plain, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}

	files := tree{}
	archive := tar.NewReader(io.LimitReader(plain, api.MaxArchiveSize))
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}

		name := path.Clean(h.Name)
		e := entry{mode: fs.FileMode(h.Mode).Perm(), uid: h.Uid, gid: h.Gid}
		switch {
		case !fs.ValidPath(name):
			return nil, fmt.Errorf("%q lies outside its archive", h.Name)
		case h.Typeflag == tar.TypeDir:
			e.mode |= fs.ModeDir
		case h.Typeflag == tar.TypeSymlink:
			e.mode |= fs.ModeSymlink
			e.data = []byte(h.Linkname)
		case h.Typeflag == tar.TypeReg:
			if e.data, err = io.ReadAll(io.LimitReader(archive, api.MaxArchiveSize)); err != nil {
				return nil, err
			}
		default:
			return nil, fmt.Errorf("%q is neither a file, a directory nor a link", h.Name)
		}
		files[name] = e
	}
}
