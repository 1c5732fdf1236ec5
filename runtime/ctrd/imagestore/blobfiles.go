package imagestore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/ctrd/writeback"
)

// maxSmallBlob is the size in bytes up to which a blob is gathered in memory. Most manifests and configurations, and many layers,
// are smaller.
const maxSmallBlob = 256 << 10

// OpenBlobFiles returns containerd's store of blobs in root, with quicker writers. So that a download can be resumed, containerd
// spends five files, a directory and five syncs on each blob. Here a small blob takes one file and two syncs, and a large one goes to the
// disk while it arrives.
func OpenBlobFiles(root string) (content.Store, error) {
	store, err := local.NewStore(root)
	if err != nil {
		return nil, err
	}

	// A crash may have left atomicfile's temporary files, at which containerd's garbage collection would fail.
	leftovers, _ := filepath.Glob(filepath.Join(root, "blobs", "*", ".*"))
	for _, path := range leftovers {
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}

	files, ok := store.(localStore)
	if !ok || hasVerity(root) { // containerd then has the kernel verify each blob
		return store, nil
	}
	return &blobFiles{localStore: files, root: root}, nil
}

// localStore has the methods that containerd looks for in a store. Without WalkStatusRefs, a download that a crash has damaged would
// stop the garbage collection.
type localStore interface {
	content.Store
	WalkStatusRefs(context.Context, func(string) error) error
}

// hasVerity reports whether the file system of dir has fs-verity.
func hasVerity(dir string) bool {
	file, err := os.Open(dir)
	if err != nil {
		return false
	}
	defer file.Close()

	_, err = unix.IoctlGetInt(int(file.Fd()), unix.FS_IOC_MEASURE_VERITY)
	return errors.Is(err, unix.ENODATA) // a directory has no digest
}

// blobFiles must lie below containerd's metadata store, which keeps a garbage collection from running during a commit.
type blobFiles struct {
	localStore
	root    string
	writing sync.Map // the references of the small blobs that have a writer
}

// Writer implements content.Ingester. A reference has one writer at a time, so that concurrent pulls download a blob once.
func (b *blobFiles) Writer(ctx context.Context, opts ...content.WriterOpt) (content.Writer, error) {
	o, err := writerOptions(opts)
	if err != nil {
		return nil, err
	}
	if !isSmall(o.Desc.Size) {
		return b.largeWriter(ctx, opts)
	}

	if _, isTaken := b.writing.LoadOrStore(o.Ref, true); isTaken {
		return nil, fmt.Errorf("ref %s is being written: %w", o.Ref, errdefs.ErrUnavailable)
	}
	return endingWriter{newMemoryWriter(o.Desc.Size, b.write), sync.OnceFunc(func() { b.writing.Delete(o.Ref) })}, nil
}

func (b *blobFiles) largeWriter(ctx context.Context, opts []content.WriterOpt) (content.Writer, error) {
	w, err := b.localStore.Writer(ctx, opts...)
	if err != nil {
		return nil, err
	}
	return endingWriter{w, writeback.Start(ctx, filepath.Join(b.root, "ingest"))}, nil
}

// write stores a blob as containerd does, and as an OCI layout has it.
func (b *blobFiles) write(d digest.Digest, blob []byte) error {
	dir := filepath.Join(b.root, "blobs", d.Algorithm().String())
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	path := filepath.Join(dir, d.Encoded())
	if _, err := os.Stat(path); err == nil {
		return fmt.Errorf("blob %s: %w", d, errdefs.ErrAlreadyExists)
	}
	return atomicfile.WriteMode(path, blob, 0o444)
}

func writerOptions(opts []content.WriterOpt) (o content.WriterOpts, _ error) {
	for _, opt := range opts {
		if err := opt(&o); err != nil {
			return o, err
		}
	}
	return o, nil
}

// isSmall takes the size in a descriptor, where 0 means that it is not known.
func isSmall(size int64) bool { return size > 0 && size <= maxSmallBlob }

// endingWriter calls end after each Commit or Close.
type endingWriter struct {
	content.Writer
	end func()
}

// Sync implements content.Syncer. containerd syncs a blob before the transaction that commits it.
func (w endingWriter) Sync() error {
	if file, ok := w.Writer.(content.Syncer); ok {
		return file.Sync()
	}
	return nil
}

// Commit implements content.Writer.
func (w endingWriter) Commit(ctx context.Context, size int64, expected digest.Digest, opts ...content.Opt) error {
	defer w.end()
	return w.Writer.Commit(ctx, size, expected, opts...)
}

// Close implements content.Writer.
func (w endingWriter) Close() error {
	defer w.end()
	return w.Writer.Close()
}
