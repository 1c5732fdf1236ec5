// Package clusterapi is the client for minictl's own API routes, which moby's client lacks. It uses that client's
// dialer.
package clusterapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/containerd/errdefs/pkg/errhttp"
	"github.com/moby/moby/api/types/common"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Dialer is the one thing we need of moby's client.
type Dialer interface {
	Dialer() func(context.Context) (net.Conn, error)
}

// Client calls the routes.
type Client struct {
	http *http.Client
	host Dialer
}

// New returns a client for the daemon that d reaches.
func New(d Dialer) *Client { return newClient(d, false) }

// NewPoller returns a client that keeps its connection between calls: over ssh to an older release, each new one is a login.
func NewPoller(d Dialer) *Client { return newClient(d, true) }

func newClient(d Dialer, keep bool) *Client {
	dial := d.Dialer()
	return &Client{host: d, http: &http.Client{Transport: &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableKeepAlives: !keep,
	}}}
}

// Init makes this host the first of a cluster.
func (c *Client) Init(ctx context.Context, req api.ClusterInitRequest) (out api.ClusterInitResponse, err error) {
	err = c.do(ctx, http.MethodPost, "/cluster/init", nil, req, &out)
	return out, err
}

// Join brings this host into a cluster.
func (c *Client) Join(ctx context.Context, req api.ClusterJoinRequest) (out api.ClusterJoinResponse, err error) {
	err = c.do(ctx, http.MethodPost, "/cluster/join", nil, req, &out)
	return out, err
}

// Leave takes this host out of its cluster.
func (c *Client) Leave(ctx context.Context, force bool) error {
	q := url.Values{}
	if force {
		q.Set("force", "1")
	}
	return c.do(ctx, http.MethodPost, "/cluster/leave", q, nil, nil)
}

// Token returns a role's join token. With rotate it revokes the old token and returns a new one.
func (c *Client) Token(ctx context.Context, role swarm.NodeRole, rotate bool) (out api.ClusterToken, err error) {
	method, q := http.MethodGet, url.Values{"role": {string(role)}}
	if rotate {
		method = http.MethodPost
		q.Set("rotate", "1")
	}

	err = c.do(ctx, method, "/cluster/token", q, nil, &out)
	return out, err
}

// SetRole promotes or demotes a node.
func (c *Client) SetRole(ctx context.Context, req api.ClusterRoleRequest) (out api.ClusterRoleResponse, err error) {
	err = c.do(ctx, http.MethodPost, "/cluster/role", nil, req, &out)
	return out, err
}

// Rebalance redistributes a service's replicas over the hosts.
func (c *Client) Rebalance(ctx context.Context, service string) error {
	return c.do(ctx, http.MethodPost, "/services/"+url.PathEscape(service)+"/rebalance", nil, nil, nil)
}

// UpdateNetwork closes a network to workers' own containers, or opens it.
func (c *Client) UpdateNetwork(ctx context.Context, network string, req api.NetworkUpdateRequest) (out api.NetworkUpdateResponse, err error) {
	err = c.do(ctx, http.MethodPost, "/networks/"+network+"/update", nil, req, &out)
	return out, err
}

// Status returns this host's view of the cluster.
func (c *Client) Status(ctx context.Context) (out api.ClusterStatus, err error) {
	err = c.do(ctx, http.MethodGet, "/cluster/status", nil, nil, &out)
	return out, err
}

// Containers lists the containers of all hosts.
func (c *Client) Containers(ctx context.Context) (out []api.ClusterContainer, err error) {
	err = c.do(ctx, http.MethodGet, "/cluster/containers", nil, nil, &out)
	return out, err
}

// Recover makes this host the leader after quorum was lost, or describes the effects in a dry run.
func (c *Client) Recover(ctx context.Context, req api.ClusterRecoverRequest) (out api.ClusterRecoverResponse, err error) {
	err = c.do(ctx, http.MethodPost, "/cluster/recover", nil, req, &out)
	return out, err
}

// Rejoin abandons this partition of a cluster that was recovered in two places.
func (c *Client) Rejoin(ctx context.Context, req api.ClusterRejoinRequest) error {
	return c.do(ctx, http.MethodPost, "/cluster/rejoin", nil, req, nil)
}

// Claim puts this copy of a member in its place.
func (c *Client) Claim(ctx context.Context) error {
	return c.do(ctx, http.MethodPost, "/cluster/claim", nil, nil, nil)
}

// RejoinPlan says what Rejoin would stop.
func (c *Client) RejoinPlan(ctx context.Context, req api.ClusterRejoinRequest) (out api.ClusterRejoinPlan, err error) {
	err = c.do(ctx, http.MethodPost, "/cluster/rejoin/plan", nil, req, &out)
	return out, err
}

// DismissDropped takes the services that this host has lost by rejoining out of the status.
func (c *Client) DismissDropped(ctx context.Context) error {
	return c.do(ctx, http.MethodDelete, "/cluster/rejoin/dropped", nil, nil, nil)
}

// Advertise gives this member other addresses.
func (c *Client) Advertise(ctx context.Context, req api.ClusterAdvertiseRequest) (out api.ClusterAdvertiseResponse, err error) {
	err = c.do(ctx, http.MethodPost, "/cluster/advertise", nil, req, &out)
	return out, err
}

// Accept lets a member of a restored backup come back.
func (c *Client) Accept(ctx context.Context, req api.ClusterAcceptRequest) error {
	return c.do(ctx, http.MethodPost, "/cluster/accept", nil, req, nil)
}

// Find tells the host where another member is now.
func (c *Client) Find(ctx context.Context, req api.ClusterFindRequest) (out api.ClusterFindResponse, err error) {
	err = c.do(ctx, http.MethodPost, "/cluster/find", nil, req, &out)
	if errors.Is(err, io.EOF) { // an earlier release sends no body
		err = nil
	}
	return out, err
}

// Backup returns the cluster's state, including keys, in the form that Restore takes. The caller must close it.
func (c *Client) Backup(ctx context.Context) (io.ReadCloser, error) {
	return c.send(ctx, http.MethodGet, "/cluster/backup", nil, nil)
}

// Restore gives the daemon's host the state and identity in the backup.
func (c *Client) Restore(ctx context.Context, req api.ClusterRestoreRequest, backup io.Reader) (out api.ClusterRestoreResponse, err error) {
	q := url.Values{}
	for key, v := range map[string]string{
		"advertise-addr": req.AdvertiseAddr, "listen-addr": req.ListenAddr, "data-path-addr": req.DataPathAddr,
	} {
		if v != "" {
			q.Set(key, v)
		}
	}
	body, err := c.send(ctx, http.MethodPost, "/cluster/restore", q, backup)
	if err != nil {
		return out, err
	}
	defer body.Close()
	return out, decode(body, "/cluster/restore", &out)
}

// RotateCA starts replacing the certificate authority. With finish it completes a rotation without waiting for hosts.
func (c *Client) RotateCA(ctx context.Context, finish bool) error {
	q := url.Values{}
	if finish {
		q.Set("finish", "1")
	}
	return c.do(ctx, http.MethodPost, "/cluster/ca", q, nil, nil)
}

// Rotation returns the progress of a CA rotation.
func (c *Client) Rotation(ctx context.Context) (out api.ClusterRotation, err error) {
	err = c.do(ctx, http.MethodGet, "/cluster/ca", nil, nil, &out)
	return out, err
}

// Update changes the cluster's encryption or MTU. The hosts follow in the background.
func (c *Client) Update(ctx context.Context, req api.ClusterUpdateRequest) error {
	return c.do(ctx, http.MethodPost, "/cluster/update", nil, req, nil)
}

// UpdateProgress returns what the last Update waits for.
func (c *Client) UpdateProgress(ctx context.Context) (out api.ClusterUpdateProgress, err error) {
	err = c.do(ctx, http.MethodGet, "/cluster/update", nil, nil, &out)
	return out, err
}

// Doctor runs the connectivity checks.
func (c *Client) Doctor(ctx context.Context, req api.DoctorRequest) (out api.DoctorReport, err error) {
	err = c.do(ctx, http.MethodPost, "/cluster/doctor", nil, req, &out)
	return out, err
}

// do sends in as JSON and decodes the response into out. Either may be nil.
func (c *Client) do(ctx context.Context, method, path string, query url.Values, in, out any) error {
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return fmt.Errorf("encode %s: %w", path, err)
		}
		body = bytes.NewReader(b)
	}

	answer, err := c.send(ctx, method, path, query, body)
	if err != nil {
		return err
	}
	defer answer.Close()

	if out == nil {
		return nil
	}

	defer io.Copy(io.Discard, answer) //nolint:errcheck // a connection is kept only if its answer was read to the end
	return decode(answer, path, out)
}

func decode(r io.Reader, path string, out any) error {
	if err := json.NewDecoder(r).Decode(out); err != nil {
		return fmt.Errorf("read the daemon's answer to %s: %w", path, err)
	}
	return nil
}

// send makes one request. The paths are unversioned: these routes are ours and come with the same binary.
func (c *Client) send(ctx context.Context, method, path string, query url.Values, body io.Reader) (io.ReadCloser, error) {
	answer, _, err := c.exchange(ctx, method, path, query, body)
	return answer, err
}

// exchange is send with the response's header.
func (c *Client) exchange(ctx context.Context, method, path string, query url.Values, body io.Reader) (io.ReadCloser, http.Header, error) {
	u := url.URL{Scheme: "http", Host: client.DummyHost, Path: path, RawQuery: query.Encode()}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), body)
	if err != nil {
		return nil, nil, err
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}

	resp, err := c.http.Do(req)
	if err != nil {
		return nil, nil, unwrapURL(err)
	}
	if resp.StatusCode >= http.StatusBadRequest {
		defer resp.Body.Close()
		return nil, nil, responseError(resp)
	}
	return resp.Body, resp.Header, nil
}

// responseError converts an error response, with docker's wording and the errdefs class of its status.
func responseError(resp *http.Response) error {
	b, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	var e common.ErrorResponse
	if json.Unmarshal(b, &e) != nil || e.Message == "" {
		e.Message = strings.TrimSpace(string(b))
	}
	if e.Message == "" {
		e.Message = resp.Status
	}
	return &daemonError{text: "Error response from daemon: " + e.Message, class: errhttp.ToNative(resp.StatusCode)}
}

// daemonError has a text and an errdefs class, like the errors of moby's client.
type daemonError struct {
	text  string
	class error
}

func (e *daemonError) Error() string { return e.text }

// Unwrap returns the errdefs class.
func (e *daemonError) Unwrap() error { return e.class }

// Answered reports whether err is the daemon's own answer, and not a failure to get one.
func Answered(err error) bool { return errors.As(err, new(*daemonError)) }

// unwrapURL drops `Get "http://…/cluster/status":` from a failed request's text.
func unwrapURL(err error) error {
	var u *url.Error
	if errors.As(err, &u) {
		return u.Err
	}
	return err
}
