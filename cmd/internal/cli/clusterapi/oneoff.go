package clusterapi

import (
	"context"
	"net"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// OneOff is a container of compose run that is yet to be started. If it was created with api.OneOff.Remove, the daemon
// removes the container on Close or when this process ends, unless Release was called.
type OneOff struct {
	api.OneOffCreated
	conn net.Conn
}

// OneOff creates a container for compose run.
func (c *Client) OneOff(ctx context.Context, req api.OneOff) (*OneOff, error) {
	conn, reader, err := upgrade(ctx, c, endpoint.OneOffCreate, noName, req)
	if err != nil {
		return nil, err
	}

	oneOff := &OneOff{conn: conn}
	if err := decodeResponse(reader, endpoint.OneOffCreate.Path, &oneOff.OneOffCreated); err != nil {
		conn.Close()
		return nil, err
	}
	return oneOff, nil
}

// Release lets the container outlive this process. It returns once the daemon has taken note.
func (o *OneOff) Release() {
	if _, err := o.conn.Write([]byte{0}); err == nil {
		_, _ = o.conn.Read(make([]byte, 1)) // wait for the daemon to hang up
	}
}

// Close ends the connection.
func (o *OneOff) Close() error { return o.conn.Close() }
