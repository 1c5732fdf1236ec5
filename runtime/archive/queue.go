package archive

import (
	"archive/tar"
	"errors"
	"io"
	"slices"
	"sync"
)

const (
	// maxQueuedFile is the size of the largest file that is read into a queue, in bytes.
	maxQueuedFile = 64 << 10
	// A queue writes maxQueuedEntries at once, or fewer with maxQueuedData bytes. Each handover wakes a thread, which is dear in a
	// virtual machine.
	maxQueuedEntries = 1024
	maxQueuedData    = 2 << 20
)

// queue writes small entries in the background. To encode and write them takes nearly as long as to find and read the next ones.
type queue struct {
	tw               *tar.Writer
	filling, writing entries
	writer           sync.WaitGroup
	err              error // the writer's; read it only after wait
}

// entries are headers, with the contents of their files concatenated.
type entries struct {
	headers []*tar.Header
	data    []byte
}

// add queues an entry, and reads its contents at once. It may return the error of an earlier entry.
func (q *queue) add(h *tar.Header, contents io.ReaderAt) error {
	if h.Size > 0 {
		start, size := len(q.filling.data), int(h.Size)
		q.filling.data = slices.Grow(q.filling.data, size)[:start+size]
		n, err := contents.ReadAt(q.filling.data[start:], 0)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		clear(q.filling.data[start+n:]) // the file has shrunk; see packer.copy
	}
	q.filling.headers = append(q.filling.headers, h)

	if len(q.filling.headers) < maxQueuedEntries && len(q.filling.data) < maxQueuedData {
		return nil
	}
	if err := q.wait(); err != nil {
		return err
	}
	q.filling, q.writing = q.writing, q.filling
	q.writer.Go(func() { q.err = q.writing.moveTo(q.tw) })
	return nil
}

// wait returns once nothing is written in the background.
func (q *queue) wait() error {
	q.writer.Wait()
	return q.err
}

// flush writes all queued entries. The caller may then use the tar writer, until the next add.
func (q *queue) flush() error {
	if err := q.wait(); err != nil {
		return err
	}
	return q.filling.moveTo(q.tw)
}

// moveTo writes the entries, and empties e.
func (e *entries) moveTo(tw *tar.Writer) error {
	data := e.data
	for _, h := range e.headers {
		if err := tw.WriteHeader(h); err != nil {
			return withPath(h.Name, err)
		}
		if _, err := tw.Write(data[:h.Size]); err != nil {
			return withPath(h.Name, err)
		}
		data = data[h.Size:]
	}
	e.headers, e.data = e.headers[:0], e.data[:0]
	return nil
}
