package zk

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/minictl/minictl/cluster/store/journal"
	"github.com/minictl/minictl/cluster/store/journal/journaltest"
	"github.com/minictl/minictl/testing/certs"
	"github.com/minictl/minictl/testing/extstore"
)

// TestConformance runs against a real ZooKeeper, in whose eyes every check is another cluster.
func TestConformance(t *testing.T) {
	addr := extstore.FreeAddr(t)
	args, err := extstore.ZooKeeper(t.TempDir(), addr)
	if err != nil {
		t.Fatal(err)
	}

	extstore.Start(t, addr, args...)
	t.Run("WatchIsReused", func(t *testing.T) { checkWatchIsReused(t, addr) })
	t.Run("WaitEndsWithServer", func(t *testing.T) { checkWaitEndsWithServer(t, addr) })
	t.Run("Password", func(t *testing.T) { checkPassword(t, addr) })
	t.Run("Names", func(t *testing.T) { checkNames(t, addr) })
	n := 0
	journaltest.Run(t, func(t *testing.T) func() journal.Remote {
		n++
		a := journal.Address{Hosts: []string{addr}, Prefix: fmt.Sprint("test/", n)}
		return func() journal.Remote {
			r := New(a)
			t.Cleanup(func() { _ = r.Close() })
			return r
		}
	})
}

// checkWatchIsReused: waiting in vain for days must not pile up watches.
func checkWatchIsReused(t *testing.T, addr string) {
	r := New(journal.Address{Hosts: []string{addr}, Prefix: "reused"})
	defer r.Close()

	var first <-chan zk.Event
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if _, err := r.session(ctx); err != nil {
			t.Fatal(err)
		}

		short, stop := context.WithCancel(ctx)
		done := make(chan error)
		go func() { done <- r.Wait(short, "head", 0) }()
		for r.set() == nil && ctx.Err() == nil {
			runtime.Gosched()
		}

		stop()
		<-done
		cancel()
		if first == nil {
			first = r.set()
		}
		if now := r.set(); now == nil || now != first {
			t.Fatal("another watch was set")
		}
	}
}

// checkWaitEndsWithServer: a host must not take a dead server for a quiet one.
func checkWaitEndsWithServer(t *testing.T, addr string) {
	front, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go passOn(front, addr)

	r := New(journal.Address{Hosts: []string{front.Addr().String()}, Prefix: "ended"})
	defer r.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	done := make(chan error)
	go func() { done <- r.Wait(ctx, "head", 0) }()
	for r.set() == nil && ctx.Err() == nil {
		runtime.Gosched()
	}

	_ = front.Close()
	if err := <-done; !errors.Is(err, zk.ErrConnectionClosed) {
		t.Errorf("the wait ended with %v", err)
	}
}

// set is the watch that has not fired yet.
func (r *Remote) set() <-chan zk.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pending.fired
}

// checkPassword: what a user has written, nobody else reads.
func checkPassword(t *testing.T, addr string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	a := journal.Address{Hosts: []string{addr}, Prefix: "private", User: "me", Password: "secret"}
	mine := New(a)
	defer mine.Close()

	if _, err := mine.Swap(ctx, 0, journal.KV{Key: "head", Value: []byte("1")}, journal.KV{}); err != nil {
		t.Fatal(err)
	}
	if _, version, err := mine.Get(ctx, "head"); err != nil || version == 0 {
		t.Errorf("the writer reads version %d: %v", version, err)
	}

	a.Password = "wrong"
	for name, other := range map[string]journal.Address{"nobody": {Hosts: a.Hosts, Prefix: a.Prefix}, "another password": a} {
		r := New(other)
		if v, _, err := r.Get(ctx, "head"); !errors.Is(err, zk.ErrNoAuth) {
			t.Errorf("%s reads %q: %v", name, v, err)
		}
		_ = r.Close()
	}
}

// checkNames: a server's certificate is for its name, whose addresses are looked up each time; why there is no connection is
// said.
func checkNames(t *testing.T, addr string) {
	dir, other := t.TempDir(), t.TempDir()
	if err := errors.Join(certs.WriteNamed(dir, "zk.example"), certs.WriteNamed(other, "zk.example")); err != nil {
		t.Fatal(err)
	}

	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	if err != nil {
		t.Fatal(err)
	}

	front, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12})
	if err != nil {
		t.Fatal(err)
	}
	defer front.Close()

	go passOn(front, addr)
	_, port, _ := net.SplitHostPort(front.Addr().String())

	remote := func(authority string) *Remote {
		pem, err := os.ReadFile(filepath.Join(authority, "ca.pem"))
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		r := New(journal.Address{Hosts: []string{"zk.example:" + port}, Prefix: "named", TLS: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}})
		t.Cleanup(func() { _ = r.Close() })
		return r
	}
	moves, asked := remote(dir), 0
	moves.lookup = func(context.Context, string) ([]string, error) {
		asked++
		if asked == 1 {
			return []string{"127.0.0.9"}, nil // where it was
		}
		return []string{"127.0.0.1"}, nil
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	if _, _, err := moves.Get(ctx, "head"); err != nil {
		t.Error(err)
	}

	stranger := remote(other)
	stranger.lookup = func(context.Context, string) ([]string, error) { return []string{"127.0.0.1"}, nil }
	lost := remote(dir)
	lost.lookup = func(_ context.Context, host string) ([]string, error) {
		return nil, &net.DNSError{Err: "no such host", Name: host}
	}

	for r, want := range map[*Remote]string{stranger: "certificate", lost: "no such host"} {
		_, _, _, _ = r.connect()
		for !r.failedWith(want) && ctx.Err() == nil { // a handshake has a second, so a slow one ends with another error
			runtime.Gosched()
		}
		gaveUp, stop := context.WithCancel(ctx)
		stop()
		if _, _, err := r.Get(gaveUp, "head"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// failedWith reports whether the client's last complaint contains text.
func (r *Remote) failedWith(text string) bool {
	why := r.lastError.Load()
	return why != nil && strings.Contains(*why, text)
}

// passOn leads what is said to a listener to the server at addr, until the listener is closed.
func passOn(front net.Listener, addr string) {
	for {
		in, err := front.Accept()
		if err != nil {
			return
		}
		defer in.Close()
		go func() {
			defer in.Close()
			out, err := net.Dial("tcp", addr)
			if err != nil {
				return
			}
			defer out.Close()
			go func() { _, _ = io.Copy(out, in); _ = out.Close() }()
			_, _ = io.Copy(in, out)
		}()
	}
}
