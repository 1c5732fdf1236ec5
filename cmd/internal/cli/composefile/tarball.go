package composefile

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
)

// fileTree is a file or a directory on the client's machine, which a container gets a copy of. It need not exist.
type fileTree struct {
	root string
	// mountPoints are paths below root that must exist, with true for directories: nothing can be created in a read-only mount.
	mountPoints map[string]bool
	// adjust may change the owner and the mode of each file, which it gets by its path relative to root. Optional.
	adjust   func(name string, h *tar.Header)
	skipsGit bool
}

// packMode says how much of a tree an archive keeps.
type packMode int

// The ways to pack.
const (
	packWithTimes    packMode = iota // keep modification times, and skip special files such as sockets and devices
	packReproducible                 // produce the same bytes for the same files, and fail on a special file
)

// pack writes the tree as a tar archive. A file is the archive's only entry.
func (t fileTree) pack(w io.Writer, mode packMode) error {
	archive := tar.NewWriter(w)
	err := t.walk(mode, func(localPath string, h *tar.Header) error {
		if err := archive.WriteHeader(h); err != nil || h.Typeflag != tar.TypeReg || localPath == "" {
			return err
		}
		f, err := os.Open(localPath)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.CopyN(archive, f, h.Size)
		return err
	})
	if err != nil {
		return err
	}
	return archive.Close()
}

// rootHeader describes the tree's root, as ".".
func (t fileTree) rootHeader(info fs.FileInfo) (*tar.Header, error) {
	h, err := tarHeader(info, "")
	if err != nil {
		return nil, err
	}
	if t.adjust != nil {
		t.adjust(".", h)
	}
	h.Name = "."
	return h, nil
}

// walk calls visit for each entry of the tree's archive. localPath is empty for a mount point that the tree lacks.
func (t fileTree) walk(mode packMode, visit func(localPath string, h *tar.Header) error) error {
	p := packer{visit, mode, t.adjust, map[string]bool{}}
	root, err := filepath.EvalSymlinks(t.root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = p.addMountPoint(".", true)
	case err == nil:
		err = filepath.WalkDir(root, func(localPath string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if localPath == root && !d.IsDir() {
				return p.add(localPath, filepath.Base(t.root), d)
			}
			if t.skipsGit && localPath != root && d.IsDir() && d.Name() == filetree.GitDir {
				return fs.SkipDir
			}
			rel, _ := filepath.Rel(root, localPath) // WalkDir stays below root
			return p.add(localPath, filepath.ToSlash(rel), d)
		})
	}
	if err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(t.mountPoints)) {
		if err := p.addMountPoint(name, t.mountPoints[name]); err != nil {
			return err
		}
	}
	return nil
}

type packer struct {
	visit   func(localPath string, h *tar.Header) error
	mode    packMode
	adjust  func(name string, h *tar.Header)
	written map[string]bool // the names in the archive, with true for directories
}

func (p packer) add(localPath, name string, d fs.DirEntry) error {
	info, err := d.Info()
	if err != nil {
		return err
	}

	var link string
	switch kind := info.Mode().Type(); {
	case kind == fs.ModeSymlink:
		if link, err = os.Readlink(localPath); err != nil {
			return err
		}
	case kind == 0, kind == fs.ModeDir:
	case p.mode == packWithTimes:
		return nil
	default:
		return fmt.Errorf("%s in it is neither a file nor a directory", name)
	}

	h, err := tarHeader(info, filepath.ToSlash(link))
	if err != nil {
		return err
	}
	if p.adjust != nil {
		p.adjust(name, h)
	}
	if p.mode == packReproducible {
		h.ModTime = time.Time{}
	}
	return p.addHeader(localPath, name, h)
}

// addMountPoint adds an empty directory or file and its parents, unless the archive has the path or leaves it through a link.
func (p packer) addMountPoint(name string, isDir bool) error {
	if _, ok := p.written[name]; ok {
		return nil
	}
	if name != "." {
		if err := p.addMountPoint(path.Dir(name), true); err != nil || !p.written[path.Dir(name)] {
			return err
		}
	}

	if isDir {
		return p.addHeader("", name, &tar.Header{Typeflag: tar.TypeDir, Mode: 0o755})
	}
	return p.addHeader("", name, &tar.Header{Typeflag: tar.TypeReg, Mode: 0o644})
}

func (p packer) addHeader(localPath, name string, h *tar.Header) error {
	if p.mode == packReproducible && len(p.written) == api.MaxArchiveEntries {
		return tooLarge("it has more than %d files", api.MaxArchiveEntries)
	}

	h.Name = name
	p.written[name] = h.Typeflag == tar.TypeDir
	if p.written[name] {
		h.Name = strings.TrimSuffix(name, "/") + "/"
	}
	return p.visit(localPath, h)
}

// tarHeader describes a file as a bind mount would show it to a container.
func tarHeader(info fs.FileInfo, link string) (*tar.Header, error) {
	h, err := tar.FileInfoHeader(ownerlessInfo{info}, link)
	if err != nil {
		return nil, err
	}

	h.AccessTime, h.ChangeTime = time.Time{}, time.Time{}
	if runtime.GOOS == "windows" { // Windows has no file modes, and scripts must run
		h.Mode = 0o755
	}
	return h, nil
}

// ownerlessInfo keeps package tar from looking up the names of a file's owners, which mean nothing in a container.
type ownerlessInfo struct{ fs.FileInfo }

// Uname implements tar.FileInfoNames.
func (ownerlessInfo) Uname() (string, error) { return "", nil }

// Gname implements tar.FileInfoNames.
func (ownerlessInfo) Gname() (string, error) { return "", nil }
