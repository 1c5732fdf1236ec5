package backup

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"os"
	"path"
	"sync"

	"github.com/minictl/minictl/runtime/diskspace"
)

// maxFetchedBatches bounds the disk space of a batchReader. A restore asks for the files nearly in the order in which they were saved.
const maxFetchedBatches = 4

// batchReader lets a restore read all files of a batch with one restic. It fetches each batch at most once.
type batchReader struct {
	dir       string
	dumpAll   func(ctx context.Context, snapshotID string, w io.Writer) error
	snapshots map[string]string // the snapshots' IDs by file

	mu       sync.Mutex
	wasTried map[string]bool // by snapshot ID
	fetched  []*fetchedBatch // the oldest first
}

// fetchedBatch is a tar archive on the disk, with the files of one snapshot.
type fetchedBatch struct {
	snapshotID string
	spool      *os.File
	files      map[string]*io.SectionReader
}

// find returns a file's contents, which can be read until the next call. It returns nil if the file has to be read on its own: it is in
// no batch, or its batch was dropped or cannot be fetched. So a damaged file does not cost the others of its batch.
func (r *batchReader) find(ctx context.Context, file string) io.Reader {
	r.mu.Lock()
	defer r.mu.Unlock()

	id := r.snapshots[file]
	if !r.wasTried[id] && r.isBatch(id) {
		r.wasTried[id] = true
		r.dropOldest(maxFetchedBatches - 1)
		if batch, err := r.fetch(ctx, id); err == nil {
			r.fetched = append(r.fetched, batch)
		}
	}
	for _, batch := range r.fetched {
		if contents := batch.files[file]; contents != nil && batch.snapshotID == id {
			return io.NewSectionReader(contents, 0, contents.Size())
		}
	}
	return nil
}

func (r *batchReader) isBatch(snapshotID string) bool {
	files := 0
	for _, id := range r.snapshots {
		if id == snapshotID {
			files++
		}
	}
	return files > 1
}

func (r *batchReader) fetch(ctx context.Context, snapshotID string) (*fetchedBatch, error) {
	spool, err := newSpool(ctx, r.dir, func(ctx context.Context, w io.Writer) error { return r.dumpAll(ctx, snapshotID, w) })
	if err != nil {
		return nil, err
	}
	files, err := locateFiles(spool)
	if err != nil {
		return nil, errors.Join(err, spool.Close())
	}
	return &fetchedBatch{snapshotID: snapshotID, spool: spool, files: files}, nil
}

// locateFiles returns the contents of a tar archive's files, by their names.
func locateFiles(archive *os.File) (map[string]*io.SectionReader, error) {
	if _, err := archive.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}

	files := map[string]*io.SectionReader{}
	entries := tar.NewReader(archive)
	for {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		offset, err := archive.Seek(0, io.SeekCurrent) // a tar.Reader does not read ahead
		if err != nil {
			return nil, err
		}
		files[path.Base(header.Name)] = io.NewSectionReader(archive, offset, header.Size)
	}
}

func (r *batchReader) dropOldest(keep int) {
	for len(r.fetched) > keep {
		_ = r.fetched[0].spool.Close() // it has no name, and is not read again
		r.fetched = r.fetched[1:]
	}
}

func (r *batchReader) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropOldest(0)
}

// newSpool returns a file in dir with write's output. The file has no name, so its space is freed even if the daemon is killed.
func newSpool(ctx context.Context, dir string, write writeFunc) (*os.File, error) {
	spool, err := os.CreateTemp(dir, "spool")
	if err != nil {
		return nil, err
	}
	err = os.Remove(spool.Name())
	if err == nil {
		err = diskspace.Keep(ctx, diskspace.At(dir), func(ctx context.Context) error { return write(ctx, spool) })
	}
	if err != nil {
		_ = spool.Close() // its contents are not needed
		return nil, err
	}
	return spool, nil
}
