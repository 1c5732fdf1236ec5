package worker

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"

	"github.com/moby/buildkit/session"
)

// A session is the connection over which BuildKit asks a client for files, secrets and credentials. BuildKit's API can carry one
// in a stream, but then every byte of a context passes through gRPC twice.

// OpenSession makes a connection to Config.SessionSocket the session that header describes.
func OpenSession(conn io.Writer, header map[string][]string) error {
	return json.NewEncoder(conn).Encode(header)
}

// serveSessions hands each connection to BuildKit, until l fails.
func serveSessions(ctx context.Context, l net.Listener, sessions *session.Manager) error {
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go serveSession(ctx, conn, sessions)
	}
}

func serveSession(ctx context.Context, conn net.Conn, sessions *session.Manager) {
	defer conn.Close()

	var header map[string][]string
	in := bufio.NewReaderSize(conn, transferBuffer)
	if line, err := in.ReadBytes('\n'); err != nil || json.Unmarshal(line, &header) != nil {
		return
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_ = sessions.HandleConn(ctx, sessionConn{Conn: conn, in: in, end: cancel}, header) // the client sees the connection end
}

// sessionConn ends a session with its connection. BuildKit would keep the session until two health checks have failed.
type sessionConn struct {
	net.Conn
	in  io.Reader
	end func()
}

// Read implements net.Conn.
func (c sessionConn) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	if err != nil {
		c.end()
	}
	return n, err
}
