package dial

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/moby/moby/api/types/common"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/chunked"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// nodeFlag is the value of --node.
type nodeFlag string

func (f *nodeFlag) String() string { return string(*f) }
func (f *nodeFlag) Type() string   { return "string" }

// Set refuses an empty name, or a script's unset variable would have its command run on this host.
func (f *nodeFlag) Set(name string) error {
	if name == "" {
		return errors.New("want the name or ID of a node")
	}
	*f = nodeFlag(name)
	return nil
}

// NodeError means that the daemon could not connect to a node, or that the connection broke. It has no errdefs class: a node
// that is not found must not pass for a container or an image that is not.
type NodeError struct{ text string }

func (e *NodeError) Error() string { return e.text }

// Through returns the options of a client for a node's API, to which the daemon connects it. Such a client has no other way
// to dial, so none of its requests can reach that daemon itself.
func Through(daemon *client.Client, node string) []client.Opt {
	d := &nodeDialer{daemon: daemon.Dialer(), node: node}
	transport := &http.Transport{DialContext: d.dial, IdleConnTimeout: 30 * time.Second}

	return []client.Opt{
		client.WithHost("http://" + client.DummyHost),
		client.WithHTTPClient(&http.Client{Transport: transport, CheckRedirect: client.CheckRedirect}),
	}
}

// refusalTTL is how long a refusal is repeated without asking. moby's client dials three times before it gives up, and the
// daemon may have waited for seconds.
const refusalTTL = time.Second

type nodeDialer struct {
	daemon func(context.Context) (net.Conn, error)
	node   string

	mu      sync.Mutex
	refusal *NodeError
	refused time.Time
}

func (d *nodeDialer) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if err := d.recentRefusal(); err != nil {
		return nil, err
	}

	conn, err := d.daemon(ctx)
	if err != nil {
		return nil, err
	}

	if isEager(ctx) {
		return d.upgradeEagerly(conn)
	}

	stop := context.AfterFunc(ctx, func() { conn.Close() })
	upgraded, err := d.upgrade(conn)
	if !stop() {
		return nil, ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return upgraded, nil
}

func (d *nodeDialer) upgrade(conn net.Conn) (net.Conn, error) {
	if err := d.requestUpgrade(conn); err != nil {
		return nil, err
	}
	in := bufio.NewReader(conn)
	name, err := d.awaitUpgrade(in)
	return nodeConn{chunked.New(conn, in), name}, err
}

// upgradeEagerly does not wait for the daemon's consent. A daemon that refuses takes the chunks for a malformed request, and hangs up.
func (d *nodeDialer) upgradeEagerly(conn net.Conn) (net.Conn, error) {
	if err := d.requestUpgrade(conn); err != nil {
		conn.Close()
		return nil, err
	}
	in := bufio.NewReader(conn)
	upgraded := nodeConn{chunked.New(conn, in), d.node}
	return newEagerConn(upgraded, func() error {
		_, err := d.awaitUpgrade(in)
		return err
	}), nil
}

func (d *nodeDialer) requestUpgrade(conn net.Conn) error {
	query := api.EncodeQuery(endpoint.ClusterDial.Query(&d.node))
	req := &http.Request{
		Method: endpoint.ClusterDial.Method,
		URL:    &url.URL{Host: client.DummyHost, Path: endpoint.ClusterDial.Path, RawQuery: query.Encode()},
		Header: http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}},
	}
	return req.Write(conn)
}

// awaitUpgrade reads the daemon's answer, and returns the node's name.
func (d *nodeDialer) awaitUpgrade(in *bufio.Reader) (string, error) {
	res, err := http.ReadResponse(in, nil)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()

	name := res.Header.Get(api.NodeHeader)
	if res.StatusCode != http.StatusSwitchingProtocols || name == "" {
		return "", d.refuse(res)
	}
	return name, nil
}

// refuse returns the error in the daemon's answer, and remembers it.
func (d *nodeDialer) refuse(res *http.Response) error {
	var answer common.ErrorResponse
	_ = json.NewDecoder(io.LimitReader(res.Body, 1<<20)).Decode(&answer) // else the status has to do

	text := "Error response from daemon: " + cmp.Or(answer.Message, res.Status)
	if res.StatusCode < http.StatusBadRequest || answer.Message == "page not found" { // dockerd's 404 for a route, and not for a node
		text = fmt.Sprintf("cannot reach node %s: this daemon passes no commands on: it is not minictl's, or of another release", d.node)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.refusal, d.refused = &NodeError{text}, time.Now()

	return d.refusal
}

func (d *nodeDialer) recentRefusal() error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.refusal == nil || time.Since(d.refused) > refusalTTL {
		return nil
	}
	return d.refusal
}

// nodeConn names the node when its connection breaks.
type nodeConn struct {
	*chunked.Conn
	node string
}

func (c nodeConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, c.explain(err)
}

func (c nodeConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, c.explain(err)
}

func (c nodeConn) explain(err error) error {
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return err
	}
	return &NodeError{"lost the connection to node " + c.node + ": what the command has started there may go on"}
}
