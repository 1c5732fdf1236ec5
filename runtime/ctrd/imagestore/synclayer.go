package imagestore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/archive"
)

// A sync of one file costs about as much as writing bytesPerSync. Even without large files, freeSyncs of them take little time.
const (
	bytesPerSync    = 64 << 10
	freeSyncs       = 256
	concurrentSyncs = 16
)

// syncLayer makes the files of a new layer durable. A build has just written the same data twice, to its context and to its cache,
// and a sync of the whole file system would wait for that too. So files are synced one by one, unless there are many small ones.
func syncLayer(ctx context.Context, dir string) error {
	paths, err := pathsToSync(dir)
	if errors.Is(err, errManySmallFiles) {
		return syncFileSystem(dir)
	}
	if err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrentSyncs)
	for _, path := range paths {
		g.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			file, err := os.Open(path)
			if err != nil {
				return err
			}
			return errors.Join(file.Sync(), file.Close())
		})
	}
	return g.Wait()
}

var errManySmallFiles = errors.New("many small files")

// pathsToSync returns the regular files and the directories of a layer, and the snapshotter's directories above it. Other files
// become durable with their directory.
func pathsToSync(dir string) ([]string, error) {
	paths := []string{filepath.Dir(dir), filepath.Dir(filepath.Dir(dir))}
	var size int64
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() && !entry.Type().IsRegular() {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		paths, size = append(paths, path), size+info.Size()
		if int64(len(paths)) > freeSyncs+size/bytesPerSync {
			return errManySmallFiles
		}
		return nil
	})
	return paths, err
}

func syncFileSystem(dir string) error {
	root, err := archive.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return root.Sync()
}
