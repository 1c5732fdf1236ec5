package ctrd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"
)

// index is a containerd database and the directories that it describes. If the database is missing or empty, containerd
// starts a new one and garbage-collects everything in those directories.
type index struct {
	file string
	of   []string
}

// Paths below Config.Root.
const (
	layersOverlay = "io.containerd.snapshotter.v1.overlayfs"
	layersNative  = "io.containerd.snapshotter.v1.native"
	blobsDir      = "io.containerd.content.v1.content/blobs"
)

func indices() []index {
	blobs := blobsDir + "/sha256"
	return []index{
		{"io.containerd.metadata.v1.bolt/meta.db", []string{blobs, layersOverlay + "/snapshots", layersNative + "/snapshots"}},
		{layersOverlay + "/metadata.db", []string{layersOverlay + "/snapshots"}},
		{layersNative + "/metadata.db", []string{layersNative + "/snapshots"}},
	}
}

// checkDatabases verifies containerd's databases before it starts: containerd panics on a corrupt one, and deletes the
// data of a lost one. check validates a single file and may be nil.
func checkDatabases(root string, check func(path string) error) error {
	for _, i := range indices() {
		file := filepath.Join(root, i.file)
		st, err := os.Stat(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err == nil && st.Size() > 0 {
			continue
		}

		what := errors.New("it is missing")
		if err == nil {
			what = errors.New("it is empty")
		}

		// A missing or empty database is normal on a new host. It counts as lost only if its directories hold data.
		for _, dir := range i.of {
			if kept, _ := os.ReadDir(filepath.Join(root, dir)); len(kept) > 0 {
				return damaged(root, file, fmt.Errorf("%w, and there is something in %s", what, filepath.Join(root, dir)))
			}
		}
	}

	if check == nil {
		return nil
	}

	files, err := filepath.Glob(filepath.Join(root, "io.containerd.*", "*.db"))
	if err != nil {
		return err
	}

	for _, file := range files {
		if err := check(file); err != nil {
			return damaged(root, file, err)
		}
	}
	return nil
}

func damaged(root, file string, cause error) error {
	return errdefs.ErrDataLoss.WithMessage(fmt.Sprintf("the file %s is damaged (%v).\n"+
		"It lists this host's images and layers. Restore it from a backup, or start without it:\n"+
		"    minictl daemon --cleanup --force && mv %[3]s %[3]s.damaged\n"+
		"This kills running containers. You must then pull or load the images again, and recreate all containers.\n"+
		"The containers' files remain below %[3]s.damaged/%[4]s/snapshots",
		file, cause, root, layersOverlay))
}
