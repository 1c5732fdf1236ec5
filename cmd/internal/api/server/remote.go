package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// RemoteBackend reaches the API of the cluster's hosts.
type RemoteBackend interface {
	// Dial connects to a node, given by name or ID, and returns its name. user is for that node's log.
	Dial(ctx context.Context, ref, user string) (conn io.ReadWriteCloser, name string, err error)
}

// clusterDial turns the connection into one with another host's API.
func (s *server) clusterDial(w http.ResponseWriter, c *call) error {
	if c.text("node") == "" || c.Header.Get("Upgrade") == "" { // which no web page can set
		return apierror.Invalid("%s needs the parameter node and the header Upgrade", api.DialPath)
	}
	c.dropBody()

	ctx, cancel := c.streaming()
	defer cancel()

	node, name, err := s.Remote.Dial(ctx, c.text("node"), userOf(c.Request))
	if err != nil {
		return err
	}

	w.Header().Set(api.NodeHeader, name)
	conn, err := streaming.Hijack(w, c.Request, "application/octet-stream")
	if err != nil {
		_ = node.Close()
		return err
	}

	conn.Pump(ctx, framed{node}, true)
	return nil
}

// framed is a stream whose half-close travels in band, so that the end of the client's input is a hang-up.
type framed struct{ io.ReadWriteCloser }

// CloseWrite implements api.Stream.
func (f framed) CloseWrite() error { return f.Close() }

// connKey is the context key of a request's net.Conn.
type connKey struct{}

// callerOf returns who has sent a request from another host.
func callerOf(r *http.Request) (caller api.Caller, remote bool) {
	conn, remote := r.Context().Value(connKey{}).(interface{ Caller() api.Caller })
	if !remote {
		return api.Caller{}, false
	}
	return conn.Caller(), true
}

// userOf describes a request's client as well as this host knows it.
func userOf(r *http.Request) string {
	if caller, remote := callerOf(r); remote {
		return caller.User + " on " + caller.Node
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		return r.TLS.VerifiedChains[0][0].Subject.CommonName + " at " + r.RemoteAddr
	}

	if conn, ok := r.Context().Value(connKey{}).(*net.UnixConn); ok {
		if peer := credentials(conn); peer != nil {
			return fmt.Sprintf("uid %d", peer.Uid)
		}
	}
	return r.RemoteAddr
}

// credentials returns those of the process that has connected, or nil.
func credentials(conn syscall.Conn) (peer *unix.Ucred) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil
	}

	_ = raw.Control(func(fd uintptr) {
		if got, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			peer = got
		}
	})
	return peer
}

// logRemote records a request from another host. Query, headers and body stay out, because they may hold secrets.
func (s *server) logRemote(r *http.Request) {
	if caller, remote := callerOf(r); remote && r.URL.Path != "/_ping" {
		s.Log.Info("remote request", "node", caller.Node, "user", input.Clip(caller.User), "method", input.Clip(r.Method), "path", input.Clip(r.URL.Path))
	}
}

// checkRemote refuses another host the routes that reopen the cluster's port. Their answer would be lost with the connection.
func (r *route) checkRemote(req *http.Request) error {
	if _, remote := callerOf(req); !remote {
		return nil
	}

	const text = "this command cannot be sent from another host, because it ends the connection that it comes on: run it on the host itself"
	switch r.pattern {
	case "/cluster/leave", "/swarm/leave":
		return apierror.Forbidden(text + ", as with `minictl -H ssh://USER@HOST cluster leave`; " +
			"if you cannot log in there, use `minictl node rm --force`")
	case "/cluster/init", "/swarm/init", "/cluster/join", "/swarm/join", "/cluster/recover", "/cluster/rejoin", "/cluster/restore",
		"/cluster/advertise":
		return apierror.Forbidden(text)
	}
	return nil
}
