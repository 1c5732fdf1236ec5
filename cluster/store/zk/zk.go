// Package zk keeps a journal, the log of the cluster's transactions, in a ZooKeeper ensemble. It is the only importer
// of ZooKeeper's client.
package zk

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/go-zookeeper/zk"

	"github.com/minictl/minictl/cluster/store/journal"
)

// sessionTimeout bounds the time to detect a dead server.
const sessionTimeout = 10 * time.Second

// Remote is a journal.Remote. A key is a node of that path; its version is one
// more than ZooKeeper's, which begins at 0.
type Remote struct {
	address journal.Address
	root    string
	acl     []zk.ACL

	mu            sync.Mutex
	conn          *zk.Conn      // nil until it is needed first
	authenticated bool          // the credentials have been sent
	news          chan struct{} // closed when the session's state changes

	pending watch // the last watch that was set, for Wait to reuse; the zero value: none

	lookup    func(ctx context.Context, host string) ([]string, error)
	dials     atomic.Uint64
	lastError atomic.Pointer[string] // the client's last log message; nil once there is a session
}

var _ journal.Remote = (*Remote)(nil)

// New returns a Remote that connects on first use. The caller must close it.
func New(a journal.Address) *Remote {
	r := &Remote{
		address: a,
		root:    "/" + a.Prefix,
		acl:     zk.WorldACL(zk.PermAll),
		news:    make(chan struct{}),
		lookup:  net.DefaultResolver.LookupHost,
	}
	if a.User != "" {
		r.acl = zk.AuthACL(zk.PermAll)
	}
	return r
}

// Close ends the session.
func (r *Remote) Close() error {
	r.mu.Lock()
	conn := r.conn
	r.mu.Unlock()
	if conn != nil {
		conn.Close()
	}
	return nil
}

// session waits for an authenticated session.
func (r *Remote) session(ctx context.Context) (*zk.Conn, error) {
	for {
		conn, authenticated, news, err := r.connect()
		if err != nil {
			return nil, err
		}

		if conn.State() == zk.StateHasSession {
			r.lastError.Store(nil)
			if authenticated || r.address.User == "" {
				return conn, nil
			}
			return conn, r.authenticate(ctx, conn)
		}

		select {
		case <-news:
		case <-ctx.Done():
			if why := r.lastError.Load(); why != nil {
				return nil, fmt.Errorf("no session with %s: %s", strings.Join(r.address.Hosts, ","), *why)
			}
			return nil, fmt.Errorf("no session with %s: %w", strings.Join(r.address.Hosts, ","), ctx.Err())
		}
	}
}

// connect creates the client on first use. It returns the client, r.authenticated and r.news.
func (r *Remote) connect() (*zk.Conn, bool, <-chan struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn == nil {
		conn, _, err := zk.Connect(r.address.Hosts, sessionTimeout, zk.WithLogger(r), zk.WithLogInfo(false),
			zk.WithHostProvider(&names{}), zk.WithDialer(r.dial), zk.WithEventCallback(r.onEvent))
		if err != nil {
			return nil, false, nil, err
		}
		r.conn = conn
	}
	return r.conn, r.authenticated, r.news, nil
}

func (r *Remote) onEvent(zk.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.news)
	r.news = make(chan struct{})
}

// lookupTimeout bounds name resolution, which takes seconds if the first DNS server is down.
const lookupTimeout = 6 * time.Second

// dial connects to one of the addresses that a server's name has now, another one each time.
func (r *Remote) dial(network, server string, timeout time.Duration) (net.Conn, error) {
	host, port, err := net.SplitHostPort(server)
	if err != nil {
		return nil, err
	}
	look, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	addrs, err := r.lookup(look, host)
	if err != nil {
		return nil, err
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("%s has no address", host)
	}
	addr := net.JoinHostPort(addrs[r.dials.Add(1)%uint64(len(addrs))], port)

	d := &net.Dialer{Timeout: timeout}
	if r.address.TLS == nil {
		conn, err := d.Dial(network, addr)
		if err != nil {
			return nil, err
		}
		return &helloConn{Conn: conn}, nil
	}

	conf := r.address.TLS.Clone()
	conf.ServerName = cmp.Or(conf.ServerName, host)
	conn, err := tls.DialWithDialer(d, network, addr, conf)
	if err != nil {
		return nil, err
	}
	return &helloConn{Conn: conn}, nil
}

// names cycles through the servers by name. The default provider resolves them only once, and would verify certificates
// against the addresses.
type names struct {
	servers     []string
	next, tried int // tried counts from the last working server, inclusive
}

// Init implements zk.HostProvider.
func (n *names) Init(servers []string) error { n.servers = servers; return nil }

// Len implements zk.HostProvider.
func (n *names) Len() int { return len(n.servers) }

// Next implements zk.HostProvider. round is true once all servers have been tried, which makes the client pause.
func (n *names) Next() (server string, round bool) {
	server, round = n.servers[n.next], n.tried > 0 && n.tried%len(n.servers) == 0
	n.next, n.tried = (n.next+1)%len(n.servers), n.tried+1
	return server, round
}

// Connected implements zk.HostProvider.
func (n *names) Connected() { n.tried = 1 }

// helloTimeout bounds a server's first reply. The client would wait more than a minute before trying the next server.
const helloTimeout = 3 * time.Second

// helloConn is a connection with a time limit for the first answer.
type helloConn struct {
	net.Conn
	answered atomic.Bool
}

// SetReadDeadline implements net.Conn.
func (g *helloConn) SetReadDeadline(t time.Time) error {
	if limit := time.Now().Add(helloTimeout); !g.answered.Load() && t.After(limit) {
		t = limit
	}
	return g.Conn.SetReadDeadline(t)
}

// Read implements net.Conn.
func (g *helloConn) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	if n > 0 {
		g.answered.Store(true)
	}
	return n, err
}

// authenticate sends the credentials. The client resends them when it reconnects.
func (r *Remote) authenticate(ctx context.Context, conn *zk.Conn) error {
	_, err := await(ctx, func() (struct{}, error) {
		return struct{}{}, conn.AddAuth("digest", []byte(r.address.User+":"+r.address.Password))
	})
	if err == nil {
		r.mu.Lock()
		r.authenticated = true
		r.mu.Unlock()
	}
	return err
}

// Printf implements zk.Logger. The client reports connection failures only through its logger.
func (r *Remote) Printf(format string, a ...any) {
	why := fmt.Sprintf(format, a...)
	r.lastError.Store(&why)
}

// await waits for a call that takes no context, or for ctx. An abandoned call ends with its connection at the latest.
func await[T any](ctx context.Context, call func() (T, error)) (T, error) {
	type answer struct {
		v   T
		err error
	}

	done := make(chan answer, 1)
	go func() {
		v, err := call()
		done <- answer{v, err}
	}()

	select {
	case a := <-done:
		return a.v, a.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

func (r *Remote) path(key string) string { return path.Join(r.root, key) }

type node struct {
	value   []byte
	version uint64
}

// Get implements journal.Remote. ZooKeeper's reads may be stale, so Get first sends a check-only transaction. The
// server answers that only after it has applied all earlier writes.
func (r *Remote) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	conn, err := r.session(ctx)
	if err != nil {
		return nil, 0, err
	}

	n, err := await(ctx, func() (node, error) {
		if _, err := conn.Multi(&zk.CheckVersionRequest{Path: "/", Version: -1}); err != nil {
			return node{}, err
		}
		b, stat, err := conn.Get(r.path(key))
		if errors.Is(err, zk.ErrNoNode) {
			return node{}, nil
		}
		if err != nil {
			return node{}, err
		}
		return node{b, versionOf(stat)}, nil
	})
	return n.value, n.version, err
}

func versionOf(s *zk.Stat) uint64 { return uint64(s.Version) + 1 }

// Swap implements journal.Remote. It atomically writes head, the key that points to the journal's end, and the optional
// entry, if head is still at version. Version 0 asks for head to be absent.
func (r *Remote) Swap(ctx context.Context, version uint64, head, entry journal.KV) (uint64, error) {
	conn, err := r.session(ctx)
	if err != nil {
		return 0, err
	}

	var ops []any
	if version == 0 {
		ops = append(ops, &zk.CreateRequest{Path: r.path(head.Key), Data: head.Value, Acl: r.acl})
	} else {
		ops = append(ops, &zk.SetDataRequest{Path: r.path(head.Key), Data: head.Value, Version: int32(version - 1)})
	}
	if entry.Key != "" {
		ops = append(ops, &zk.CreateRequest{Path: r.path(entry.Key), Data: entry.Value, Acl: r.acl})
	}

	return await(ctx, func() (uint64, error) {
		if version == 0 {
			if err := r.makeParents(conn); err != nil {
				return 0, err
			}
		}
		answers, err := conn.Multi(ops...)
		return swapped(version, answers, err)
	})
}

// swapped reduces the responses of a Multi to the result of Swap.
func swapped(version uint64, answers []zk.MultiResponse, err error) (uint64, error) {
	for _, a := range answers {
		switch {
		case errors.Is(a.Error, zk.ErrBadVersion), errors.Is(a.Error, zk.ErrNodeExists), errors.Is(a.Error, zk.ErrNoNode):
			return 0, fmt.Errorf("%w (%w)", a.Error, errdefs.ErrConflict)
		case a.Error != nil && err == nil:
			err = a.Error
		}
	}

	switch {
	case errors.Is(err, zk.ErrBadVersion), errors.Is(err, zk.ErrNodeExists), errors.Is(err, zk.ErrNoNode):
		return 0, fmt.Errorf("%w (%w)", err, errdefs.ErrConflict)
	case err != nil:
		return 0, err
	case len(answers) == 0:
		return 0, zk.ErrUnknown
	case version == 0:
		return 1, nil // head was just created, and the response to a creation has no Stat
	}
	return versionOf(answers[0].Stat), nil
}

// makeParents creates the root and its subdirectories.
func (r *Remote) makeParents(conn *zk.Conn) error {
	made := ""
	for name := range strings.SplitSeq(strings.Trim(r.root, "/"), "/") {
		made += "/" + name
		if err := r.makeNode(conn, made); err != nil {
			return err
		}
	}
	for _, dir := range []string{"log", "snapshot"} {
		if err := r.makeNode(conn, r.path(dir)); err != nil {
			return err
		}
	}
	return nil
}

func (r *Remote) makeNode(conn *zk.Conn, path string) error {
	ok, _, err := conn.Exists(path)
	if ok || err != nil {
		return err
	}
	if _, err = conn.Create(path, nil, 0, r.acl); errors.Is(err, zk.ErrNodeExists) {
		return nil
	}
	return err
}

// Put implements journal.Remote.
func (r *Remote) Put(ctx context.Context, kv journal.KV) error {
	conn, err := r.session(ctx)
	if err != nil {
		return err
	}

	_, err = await(ctx, func() (struct{}, error) {
		_, err := conn.Create(r.path(kv.Key), kv.Value, 0, r.acl)
		if errors.Is(err, zk.ErrNoNode) {
			if err = r.makeParents(conn); err == nil {
				_, err = conn.Create(r.path(kv.Key), kv.Value, 0, r.acl)
			}
		}
		if errors.Is(err, zk.ErrNodeExists) {
			_, err = conn.Set(r.path(kv.Key), kv.Value, -1) // -1 matches any version
		}
		return struct{}{}, err
	})
	return err
}

// Keys implements journal.Remote.
func (r *Remote) Keys(ctx context.Context, prefix string) ([]string, error) {
	conn, err := r.session(ctx)
	if err != nil {
		return nil, err
	}

	return await(ctx, func() ([]string, error) {
		names, _, err := conn.Children(r.path(prefix))
		if errors.Is(err, zk.ErrNoNode) {
			return nil, nil
		}
		var keys []string
		for _, n := range names {
			keys = append(keys, prefix+n)
		}
		return keys, err
	})
}

// Delete implements journal.Remote.
func (r *Remote) Delete(ctx context.Context, keys ...string) error {
	conn, err := r.session(ctx)
	if err != nil {
		return err
	}
	_, err = await(ctx, func() (struct{}, error) {
		for _, k := range keys {
			if err := conn.Delete(r.path(k), -1); err != nil && !errors.Is(err, zk.ErrNoNode) {
				return struct{}{}, err
			}
		}
		return struct{}{}, nil
	})
	return err
}

// watch is a ZooKeeper watch that has been set and has not fired yet.
type watch struct {
	key     string
	version uint64
	fired   <-chan zk.Event
}

// Wait implements journal.Remote with a one-shot watch. It reuses a watch that has not fired, because the client cannot
// cancel watches and they would accumulate.
func (r *Remote) Wait(ctx context.Context, key string, version uint64) error {
	conn, err := r.session(ctx)
	if err != nil {
		return err
	}

	r.mu.Lock()
	w := r.pending
	r.mu.Unlock()

	if w.fired == nil || w.key != key || w.version != version {
		// If the key is at another version already, the wait is over and err is nil.
		if w, err = r.watch(ctx, conn, key); err != nil || w.version != version {
			return err
		}
	}

	for {
		r.mu.Lock()
		news := r.news
		r.mu.Unlock()
		if conn.State() != zk.StateHasSession { // the client keeps its watches for the next connection, and tells them nothing
			return zk.ErrConnectionClosed
		}

		select {
		case e := <-w.fired:
			r.mu.Lock()
			r.pending = watch{}
			r.mu.Unlock()
			return e.Err
		case <-news:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *Remote) watch(ctx context.Context, conn *zk.Conn, key string) (watch, error) {
	w, err := await(ctx, func() (watch, error) {
		there, stat, fired, err := conn.ExistsW(r.path(key))
		w := watch{key: key, fired: fired}
		if err == nil && there {
			w.version = versionOf(stat)
		}
		return w, err
	})
	if err == nil {
		r.mu.Lock()
		r.pending = w
		r.mu.Unlock()
	}
	return w, err
}
