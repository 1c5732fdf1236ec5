package clusterrouter

import (
	"context"
	"io"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// RemoteBackend reaches the API of the cluster's hosts.
type RemoteBackend interface {
	// Dial connects to a node, given by name or ID, and returns its name. user is for that node's log.
	Dial(ctx context.Context, ref, user string) (conn io.ReadWriteCloser, name string, err error)
}

// clusterDial turns the client's connection into one with another host's API, for `minictl --node`.
func (rt *Router) clusterDial(w http.ResponseWriter, r *router.Request, nodeRef string) error {
	// Requiring Upgrade keeps web pages out: a page cannot set that header.
	if nodeRef == "" || r.Header.Get("Upgrade") == "" {
		return apierror.Invalid("%s needs the parameter node and the header Upgrade", endpoint.ClusterDial.Path)
	}
	r.DiscardBody()

	ctx, cancel := r.HijackContext()
	defer cancel()

	nodeConn, nodeName, err := rt.Remote.Dial(ctx, nodeRef, router.DescribeUser(r.Request))
	if err != nil {
		return err
	}

	w.Header().Set(api.NodeHeader, nodeName)
	clientConn, err := streaming.Hijack(w, r.Request, endpoint.ClusterDial.ContentType)
	if err != nil {
		_ = nodeConn.Close()
		return err
	}

	clientConn.Pump(ctx, chunkedStream{nodeConn}, true)
	return nil
}

// chunkedStream is a connection that carries the frames of package chunked.
type chunkedStream struct{ io.ReadWriteCloser }

// CloseWrite closes the whole connection. A half-close travels as a frame, so the end of the client's input is a hang-up.
func (s chunkedStream) CloseWrite() error { return s.Close() }
