package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/transfer/backup/history"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/runtime/diskspace"
)

// Each restic takes half a second to derive its key and to lock the repository, and reads only one stream. So the archives of small
// volumes are collected on the disk, and saved as one snapshot.
//
// A later backup reuses such a snapshot only if none of its files has changed. The limits keep a batch so small that saving it again
// takes about as long as starting restic. Most of that time only one processor works, so two batches are saved at once.

const (
	maxBatchedFileSize = 16 << 20
	// A batch is full once it has fullBatchSize bytes or fullBatchFiles files.
	fullBatchSize  = 32 << 20
	fullBatchFiles = 100
	// batchedFileTimeout ends the wait for a slow source. Its file is then streamed, which takes as long as data keeps coming.
	batchedFileTimeout = time.Minute
)

var errTooLarge = errors.New("the file is too large for a batch")

// batch holds the files that wait to be saved together.
type batch struct {
	dir   string
	files []*dataFile
	size  int64 // of the files in dir

	saving sync.WaitGroup // has the restic that sets the next two fields
	saved  restic.Saved
	err    error
}

// fitsBatch goes by the size of a volume's data. Its archive can be larger.
func (f *dataFile) fitsBatch() bool {
	return f.name != history.ImagesFile && f.size < maxBatchedFileSize
}

// add writes a file to the disk. After an error the file is not in the batch.
func (b *batch) add(ctx context.Context, file *dataFile) error {
	if err := os.MkdirAll(b.dir, 0o700); err != nil {
		return err
	}
	if err := diskspace.Fits(diskspace.At(b.dir), maxBatchedFileSize); err != nil {
		return err
	}
	out, err := os.OpenFile(filepath.Join(b.dir, file.name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, batchedFileTimeout)
	defer cancel()
	limited := &limitedWriter{w: out, limit: maxBatchedFileSize}
	if err := errors.Join(file.write(ctx, limited), out.Close()); err != nil {
		return errors.Join(err, os.Remove(out.Name()))
	}
	b.files = append(b.files, file)
	b.size += limited.written
	return nil
}

func (b *batch) isFull() bool { return b.size >= fullBatchSize || len(b.files) >= fullBatchFiles }

// clear waits for the batch's restic, and empties the batch. It also removes what a daemon that was killed has left.
func (b *batch) clear() {
	b.saving.Wait()
	_ = os.RemoveAll(b.dir) // only the files in b.files are ever saved
	b.files, b.size = nil, 0
}

// startBatch begins to save the files of a batch, if it has any.
func (s *saver) startBatch(ctx context.Context, b *batch) {
	if len(b.files) == 0 {
		return
	}

	var names []string
	for _, file := range b.files {
		names = append(names, file.name)
	}
	host, tags := history.Host(s.summary.Cluster), s.tagsOf(b.files...)
	b.saving.Go(func() {
		b.saved, b.err = s.saveSnapshot(ctx, func(ctx context.Context) (restic.Saved, error) {
			return s.repo.SaveFiles(ctx, host, b.dir, names, tags)
		})
	})
}

// finishBatch waits until a batch that was started is saved, and empties it.
func (s *saver) finishBatch(b *batch) error {
	if len(b.files) == 0 {
		return nil
	}
	defer b.clear()

	b.saving.Wait()
	if b.err != nil {
		return fmt.Errorf("back up %s: %w", b.describe(), b.err)
	}

	var dataSize int64
	for _, file := range b.files {
		dataSize += file.size
		s.finishFile(file)
	}
	s.added += min(b.saved.Added, dataSize)
	return nil
}

func (b *batch) describe() string {
	if len(b.files) == 1 {
		return b.files[0].subject
	}
	return fmt.Sprintf("%s and %d more", b.files[0].subject, len(b.files)-1)
}

// limitedWriter fails with errTooLarge rather than write more than limit bytes.
type limitedWriter struct {
	w              io.Writer
	limit, written int64
}

// Write implements io.Writer.
func (l *limitedWriter) Write(p []byte) (int, error) {
	if l.written+int64(len(p)) > l.limit {
		return 0, errTooLarge
	}
	n, err := l.w.Write(p)
	l.written += int64(n)
	return n, err
}
