package clusterapi

import (
	"bufio"
	"context"
	"net"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// upgrade sends req to an endpoint that takes over the connection. The caller writes to the returned connection, but must
// read from the returned reader, which may hold bytes that followed the response's header.
func upgrade[Req any](
	ctx context.Context, c *Client, e api.StreamEndpoint[Req], name string, req Req,
) (net.Conn, *bufio.Reader, error) {
	request, err := newRequest(ctx, e.Method, expandPath(e.Path, name), e.Query, req, nil)
	if err != nil {
		return nil, nil, err
	}
	request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}, "Content-Type": {"application/json"}}
	if err := c.guardFor(ctx).Admit(request, c.dialer.Dialer()); err != nil {
		return nil, nil, err
	}

	conn, err := c.dialer.Dialer()(ctx)
	if err != nil {
		return nil, nil, err
	}

	reader := bufio.NewReader(conn)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err = switchProtocols(conn, reader, request)
	if !stop() {
		// The context has ended and closed the connection, whatever the daemon has answered.
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, nil, err
	}
	return conn, reader, nil
}

// switchProtocols sends req, and fails unless the daemon responds with status 101.
func switchProtocols(conn net.Conn, in *bufio.Reader, req *http.Request) error {
	if err := req.Write(conn); err != nil {
		return err
	}

	resp, err := http.ReadResponse(in, req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusSwitchingProtocols {
		return responseError(resp)
	}
	return nil
}
