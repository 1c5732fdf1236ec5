package router

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// connKey is the context key of a request's net.Conn.
type connKey struct{}

// WithConn returns the context for the requests on conn, from which RemoteCaller and DescribeUser identify the client.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// RemoteCaller returns the sender of a request that another host has relayed, as for `minictl --node`.
func RemoteCaller(r *http.Request) (caller api.Caller, isRemote bool) {
	conn, isRemote := r.Context().Value(connKey{}).(interface{ Caller() api.Caller })
	if !isRemote {
		return api.Caller{}, false
	}
	return conn.Caller(), true
}

// DescribeUser describes a request's client as well as this host knows it.
func DescribeUser(r *http.Request) string {
	if caller, isRemote := RemoteCaller(r); isRemote {
		return caller.User + " on " + caller.Node
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		return r.TLS.VerifiedChains[0][0].Subject.CommonName + " at " + r.RemoteAddr
	}

	if conn, ok := r.Context().Value(connKey{}).(*net.UnixConn); ok {
		if peer := peerCredentials(conn); peer != nil {
			return fmt.Sprintf("uid %d", peer.Uid)
		}
	}
	return r.RemoteAddr
}

// maxAuthor bounds the name that a client gives itself, in bytes.
const maxAuthor = 100

// Requester returns the user behind a request. A client that names no author, such as docker's, is described as by DescribeUser.
func Requester(r *http.Request) api.Requester {
	author, _ := url.PathUnescape(r.Header.Get(api.AuthorHeader)) // a malformed name is left out
	author = untrusted.Clip(untrusted.Flat(author), maxAuthor)
	if author == "" {
		author = DescribeUser(r)
	}
	return api.Requester{Author: author, Confirmed: r.Header.Values(api.ConfirmHeader)}
}

// peerCredentials returns the credentials of the process that has connected, or nil.
func peerCredentials(conn syscall.Conn) (peer *unix.Ucred) {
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
