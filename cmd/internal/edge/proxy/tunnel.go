package proxy

import (
	"errors"
	"io"
	"time"
)

// tunnel is an upstream connection after a protocol upgrade, such as to WebSocket. httputil.ReverseProxy copies between
// the tunnel and the client with io.Copy, which calls ReadFrom and WriteTo.
type tunnel struct{ conn *upstreamConn }

// tunnelBuffer is smaller than io.Copy's buffer, because most WebSockets are idle.
const tunnelBuffer = 8 << 10

func (t tunnel) Read(p []byte) (int, error)  { return t.conn.r.Read(p) }
func (t tunnel) Write(p []byte) (int, error) { return t.conn.Write(p) }
func (t tunnel) Close() error                { return t.conn.Close() }

// CloseWrite forwards the client's EOF. The upstream then has stallTimeout to finish its own side.
func (t tunnel) CloseWrite() error {
	_ = t.conn.SetReadDeadline(time.Now().Add(stallTimeout))
	return closeWrite(t.conn.Conn)
}

// ReadFrom copies from the client to the upstream.
func (t tunnel) ReadFrom(client io.Reader) (int64, error) {
	return io.CopyBuffer(t.conn, client, make([]byte, tunnelBuffer))
}

// WriteTo copies from the upstream to the client.
func (t tunnel) WriteTo(client io.Writer) (int64, error) {
	// The wrapper hides this method, which CopyBuffer would otherwise call again.
	n, err := io.CopyBuffer(client, struct{ io.Reader }{t}, make([]byte, tunnelBuffer))
	// Return an error even after a clean EOF. Otherwise ReverseProxy would wait for the client to close too.
	return n, errors.Join(err, io.EOF)
}
