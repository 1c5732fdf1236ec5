package remote

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/chunked"
)

// A line is a stream that carries one connection after another, because the handshake of a new stream costs ten times as much as a
// request. Each connection is in a second layer of package chunked, whose end is the hang-up:
//
//	manager   the stream's request   bytes … end         request, newline        bytes … end
//	target                           bytes …       end                      ack  bytes …       end
type line struct {
	io.ReadWriteCloser
	in *bufio.Reader
}

// ack is the target's answer to a request on a line. It refuses by closing the line.
const ack = "+"

func newLine(stream io.ReadWriteCloser) *line { return &line{stream, bufio.NewReader(stream)} }

// frame returns the line's next connection.
func (l *line) frame() *chunked.Stream { return chunked.NewStream(l, l.in) }

// ask starts another connection. If it fails, the target has seen nothing of the client's, and the line is closed.
func (l *line) ask(ctx context.Context, req request) error {
	stop := context.AfterFunc(ctx, func() { l.Close() })

	err := json.NewEncoder(l).Encode(req)
	if err == nil {
		_, err = l.in.Discard(len(ack))
	}

	if !stop() {
		return ctx.Err()
	}
	if err != nil {
		l.Close()
	}
	return err
}

// lineConn is the manager's end of one connection on a line.
type lineConn struct {
	*chunked.Stream
	line     *line
	patience time.Duration // for the target to confirm the hang-up
	keep     func(*line)

	reading sync.Mutex
	closing sync.Once
}

// Read implements io.Reader.
func (c *lineConn) Read(b []byte) (int, error) {
	c.reading.Lock() // against Close, which reads what is left
	defer c.reading.Unlock()
	return c.Stream.Read(b)
}

// Close hangs up, and keeps the line if the target confirms that in time.
func (c *lineConn) Close() error {
	c.closing.Do(func() {
		late := time.AfterFunc(c.patience, func() { c.line.Close() })

		var unsent error
		var sending sync.WaitGroup
		sending.Go(func() { unsent = c.CloseWrite() }) // the target may not read before it has been read from
		_, unread := io.Copy(io.Discard, c)
		sending.Wait()

		if late.Stop() && errors.Join(unsent, unread) == nil {
			c.keep(c.line)
		} else {
			c.line.Close()
		}
	})
	return nil
}

const (
	maxIdle  = 4 // lines to one host; each counts among the streams that it allows
	idleTime = 10 * time.Minute
)

// idleLines holds the lines that carry nothing. The target cuts these too when this host loses its rights.
type idleLines struct {
	mu   sync.Mutex
	kept map[cluster.NodeID][]idleLine // the oldest first
}

type idleLine struct {
	*line
	expiry *time.Timer
}

func (i *idleLines) put(to cluster.NodeID, l *line) {
	i.mu.Lock()
	defer i.mu.Unlock()

	i.kept[to] = append(i.kept[to], idleLine{l, time.AfterFunc(idleTime, func() { l.Close() })})
	if len(i.kept[to]) > maxIdle {
		i.kept[to][0].expiry.Reset(0)
		i.kept[to] = slices.Delete(i.kept[to], 0, 1)
	}
}

// take returns the line that was used last, or nil. It may have broken meanwhile.
func (i *idleLines) take(to cluster.NodeID) *line {
	i.mu.Lock()
	defer i.mu.Unlock()

	kept := i.kept[to]
	if last := len(kept) - 1; last >= 0 && kept[last].expiry.Stop() {
		i.kept[to] = kept[:last]
		return kept[last].line
	}

	delete(i.kept, to) // the older ones have expired too
	return nil
}
