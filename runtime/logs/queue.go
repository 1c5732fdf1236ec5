//go:build linux

package logs

import (
	"bytes"
	"errors"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// Queue buffers writes to a Writer, so that callers never wait for the disk. Lines that do not fit are dropped, and
// their number is reported in the log.
type Queue struct {
	w   *Writer
	max int // bytes

	mu      sync.Mutex
	chunks  []chunk
	size    int // of the chunks, in bytes
	lost    int // the number of dropped lines that w has not been told of
	streams map[string]*lineState
	closed  bool
	wake    wait.Wakeup
	done    chan struct{}
}

type chunk struct {
	name string
	text []byte
	at   time.Time
}

// lineState tracks the unfinished line of one stream.
type lineState struct {
	open     bool // in the middle of a line that is queued
	skipping bool // in the middle of one that is dropped
}

var errFull = errors.New("the buffer was full")

// NewQueue returns a Queue of max bytes that owns w.
func NewQueue(w *Writer, max int) *Queue {
	q := &Queue{w: w, max: max, streams: map[string]*lineState{}, wake: wait.NewWakeup(), done: make(chan struct{})}
	go q.run() // until Close, which waits for it
	return q
}

// Write queues output of the named stream without blocking.
func (q *Queue) Write(name string, p []byte, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()

	l := q.streams[name]
	if l == nil {
		l = &lineState{}
		q.streams[name] = l
	}

	if p = q.skip(l, p); len(p) == 0 || q.closed {
		return
	}

	// An empty queue accepts any write. Otherwise a write of more than max bytes could never be logged.
	if q.size > 0 && q.size+len(p) > q.max {
		if l.open { // terminate the queued line, whose rest is lost
			q.push(chunk{name, []byte{'\n'}, now})
		}
		q.lost += bytes.Count(p, []byte{'\n'})
		l.open, l.skipping = false, p[len(p)-1] != '\n'
		return
	}

	q.push(chunk{name, bytes.Clone(p), now})
	l.open = p[len(p)-1] != '\n'
}

// skip discards the remainder of a dropped line.
func (q *Queue) skip(l *lineState, p []byte) []byte {
	if !l.skipping {
		return p
	}
	i := bytes.IndexByte(p, '\n')
	if i < 0 {
		return nil
	}
	l.skipping = false
	q.lost++
	return p[i+1:]
}

func (q *Queue) push(c chunk) {
	q.chunks = append(q.chunks, c)
	q.size += len(c.text)
	q.wake.Send()
}

func (q *Queue) run() {
	defer close(q.done)
	for range q.wake {
		for q.drain() {
		}
		q.mu.Lock()
		closed := q.closed && len(q.chunks) == 0
		q.mu.Unlock()
		if closed {
			return
		}
	}
}

// drain writes the queued chunks and records the lines dropped after them. It reports whether there was any work.
func (q *Queue) drain() bool {
	q.mu.Lock()
	chunks, lost := q.chunks, q.lost
	q.chunks, q.lost = nil, 0
	q.mu.Unlock()

	for _, c := range chunks {
		q.w.Write(c.name, c.text, c.at)
		q.mu.Lock()
		q.size -= len(c.text)
		q.mu.Unlock()
	}
	if lost > 0 {
		q.w.lose(lost, errFull)
	}
	return len(chunks) > 0 || lost > 0
}

// Close writes what is queued and closes the log.
func (q *Queue) Close() error {
	q.mu.Lock()
	was := q.closed
	q.closed = true
	q.mu.Unlock()
	if !was {
		q.wake.Send()
	}
	<-q.done
	return q.w.Close()
}
