// Package etcd keeps a journal, the log of the cluster's transactions, in etcd, through its v3 API. It is the only
// importer of etcd's client.
package etcd

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/minictl/minictl/cluster/store/journal"
	"github.com/minictl/minictl/runtime/wait"
)

// keepAlive detects a dead server. etcd rejects more frequent pings.
const (
	keepAlive   = 5 * time.Second
	dialTimeout = 3 * time.Second
	dialPause   = 20 * time.Millisecond
)

// Remote is a journal.Remote. The version of a key is its ModRevision.
type Remote struct {
	conf   clientv3.Config
	prefix string

	mu     sync.Mutex
	client *clientv3.Client // nil until it is needed first
}

var _ journal.Remote = (*Remote)(nil)

// New returns a Remote that connects on first use. The caller must close it.
func New(a journal.Address) *Remote {
	return &Remote{prefix: a.Prefix + "/", conf: clientv3.Config{
		Endpoints: a.Hosts, TLS: a.TLS, Username: a.User, Password: a.Password,
		DialTimeout: dialTimeout, DialKeepAliveTime: keepAlive, DialKeepAliveTimeout: keepAlive,
		MaxUnaryRetries: 2, // the journal tries again by itself
		Logger:          zap.NewNop(),
	}}
}

// requireLeader routes each request to an etcd member that has a leader. A partitioned member would otherwise block
// until the deadline. It now rejects the request without effect, and the next member is tried.
//
// The balancer knows only the members that it has connected to. So a new client keeps trying while it dials the others.
func requireLeader(members int) grpc.UnaryClientInterceptor {
	dialed := time.Now().Add(dialTimeout)
	return func(
		ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, ask grpc.UnaryInvoker, opts ...grpc.CallOption,
	) (err error) {
		ctx = clientv3.WithRequireLeader(ctx)
		for {
			for range members + 1 { // one extra, because concurrent requests also advance the balancer
				if err = ask(ctx, method, req, reply, cc, opts...); !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
					return connectionError(err)
				}
			}
			if members == 1 || time.Now().After(dialed) {
				return err
			}

			if !wait.Sleep(ctx, dialPause) {
				return err
			}
		}
	}
}

// connectionError extracts the connection failure behind a deadline error, which the client would hide.
func connectionError(err error) error {
	s, _ := status.FromError(err)
	if _, why, ok := strings.Cut(s.Message(), "latest balancer error: "); ok && s.Code() == codes.DeadlineExceeded {
		return errors.New(withoutFrame(why))
	}
	return err
}

// plain returns an error of gRPC as its cause alone, since users read it. Other errors stay as they are.
func plain(err error) error {
	if s, ok := status.FromError(err); ok && err != nil && !errors.As(err, new(rpctypes.EtcdError)) {
		return errors.New(withoutFrame(s.Message()))
	}
	return err
}

// withoutFrame replaces the words that gRPC puts around a connection's failure, which it passes on only as text.
func withoutFrame(text string) string {
	_, quoted, _ := strings.Cut(text, "connection error: desc = ")
	cause, err := strconv.Unquote(quoted)
	if err != nil {
		return text
	}
	return "no connection: " + strings.TrimPrefix(strings.TrimPrefix(cause, "transport: "), "Error while dialing: ")
}

// connect creates the client lazily. With a password that fetches a token, which fails while etcd is down.
func (r *Remote) connect() (*clientv3.Client, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.client == nil {
		r.conf.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(requireLeader(len(r.conf.Endpoints)))}
		c, err := clientv3.New(r.conf)
		if err != nil {
			return nil, plain(err)
		}
		r.client = c
	}
	return r.client, nil
}

// Close ends the connections.
func (r *Remote) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.client == nil {
		return nil
	}
	return r.client.Close()
}

// Get implements journal.Remote: etcd's reads are linearizable unless told otherwise.
func (r *Remote) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	c, err := r.connect()
	if err != nil {
		return nil, 0, err
	}
	resp, err := c.Get(ctx, r.prefix+key)
	if err != nil || len(resp.Kvs) == 0 {
		return nil, 0, plain(err)
	}
	return resp.Kvs[0].Value, uint64(resp.Kvs[0].ModRevision), nil
}

// Swap implements journal.Remote. It atomically writes head, the key that points to the journal's end, and the optional
// entry, if head is still at version. A key that does not exist has revision 0.
func (r *Remote) Swap(ctx context.Context, version uint64, head, entry journal.KV) (uint64, error) {
	c, err := r.connect()
	if err != nil {
		return 0, err
	}

	puts := []clientv3.Op{clientv3.OpPut(r.prefix+head.Key, string(head.Value))}
	if entry.Key != "" {
		puts = append(puts, clientv3.OpPut(r.prefix+entry.Key, string(entry.Value)))
	}

	resp, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(r.prefix+head.Key), "=", int64(version))).Then(puts...).Commit()
	if err != nil {
		return 0, plain(err)
	}
	if !resp.Succeeded {
		return 0, errdefs.ErrConflict
	}
	return uint64(resp.Header.Revision), nil
}

// Put implements journal.Remote.
func (r *Remote) Put(ctx context.Context, kv journal.KV) error {
	c, err := r.connect()
	if err != nil {
		return err
	}
	_, err = c.Put(ctx, r.prefix+kv.Key, string(kv.Value))
	return plain(err)
}

// Keys implements journal.Remote.
func (r *Remote) Keys(ctx context.Context, prefix string) ([]string, error) {
	c, err := r.connect()
	if err != nil {
		return nil, err
	}
	resp, err := c.Get(ctx, r.prefix+prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, plain(err)
	}
	var keys []string
	for _, kv := range resp.Kvs {
		keys = append(keys, string(kv.Key[len(r.prefix):]))
	}
	return keys, nil
}

// Delete implements journal.Remote.
func (r *Remote) Delete(ctx context.Context, keys ...string) error {
	c, err := r.connect()
	if err != nil {
		return err
	}
	var ops []clientv3.Op
	for _, k := range keys {
		ops = append(ops, clientv3.OpDelete(r.prefix+k))
	}
	_, err = c.Txn(ctx).Then(ops...).Commit()
	return plain(err)
}

// Wait implements journal.Remote by a watch that begins right after the version.
func (r *Remote) Wait(ctx context.Context, key string, version uint64) error {
	c, err := r.connect()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel() // ends the watch

	from := int64(version) + 1
	if version == 0 { // a watch from revision 1 could replay old history
		resp, err := c.Get(ctx, r.prefix+key)
		if err != nil || len(resp.Kvs) > 0 {
			return err
		}
		from = resp.Header.Revision + 1
	}

	for resp := range c.Watch(ctx, r.prefix+key, clientv3.WithRev(from)) {
		switch err := resp.Err(); {
		case errors.Is(err, rpctypes.ErrCompacted): // etcd has dropped those revisions, so the key may have changed
			return nil
		case err != nil:
			return err
		case len(resp.Events) > 0:
			return nil
		}
	}
	return ctx.Err()
}
