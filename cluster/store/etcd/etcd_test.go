package etcd

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/minictl/minictl/cluster/store/journal"
	"github.com/minictl/minictl/cluster/store/journal/journaltest"
	"github.com/minictl/minictl/testing/extstore"
)

// TestConformance runs against a real etcd, in whose eyes every check is another cluster.
func TestConformance(t *testing.T) {
	addr := extstore.FreeAddr(t)
	extstore.Start(t, addr, extstore.Etcd(t.TempDir(), addr)...)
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

// TestCutOffMember: a member that is cut off from its peers, as one is whose only peer has died, keeps no call waiting.
func TestCutOffMember(t *testing.T) {
	alone, led := extstore.FreeAddr(t), extstore.FreeAddr(t)
	extstore.Start(t, led, extstore.Etcd(t.TempDir(), led)...)
	peers := []string{"http://" + extstore.FreeAddr(t), "http://" + extstore.FreeAddr(t)}
	member := func(t *testing.T, i int, addr string) {
		extstore.Start(t, addr, append(extstore.Etcd(t.TempDir(), addr), "--name", fmt.Sprint(i), "--listen-peer-urls", peers[i],
			"--initial-advertise-peer-urls", peers[i], "--initial-cluster", fmt.Sprintf("0=%s,1=%s", peers[0], peers[1]),
			"--heartbeat-interval", "50", "--election-timeout", "500")...)
	}
	member(t, 0, alone)

	t.Run("while both are there", func(t *testing.T) {
		member(t, 1, extstore.FreeAddr(t))
		r := New(journal.Address{Hosts: []string{alone}, Prefix: "p"})
		defer r.Close()
		awaitGet(t, r, func(err error) bool { return err == nil })
	})

	cut := New(journal.Address{Hosts: []string{alone}, Prefix: "p"})
	defer cut.Close()
	awaitGet(t, cut, func(err error) bool { return errors.Is(err, rpctypes.ErrNoLeader) })

	r := New(journal.Address{Hosts: []string{alone, led}, Prefix: "p"})
	defer r.Close()

	version := uint64(0)
	for i := range 6 {
		head, entry := journal.KV{Key: "head", Value: []byte{1}}, journal.KV{Key: fmt.Sprint("log/", i), Value: []byte{1}}
		var err error
		if version, err = r.Swap(t.Context(), version, head, entry); err != nil {
			t.Fatal(err)
		}
		if _, got, err := r.Get(t.Context(), "head"); err != nil || got != version {
			t.Fatal(got, version, err)
		}
		if err := errors.Join(r.Put(t.Context(), journal.KV{Key: "x"}), r.Delete(t.Context(), "x")); err != nil {
			t.Fatal(err)
		}
	}
}

// TestMemberStillDialed: the first member to connect may be one without a leader.
func TestMemberStillDialed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		connected := time.Now().Add(time.Second)
		ask := func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error {
			if time.Now().Before(connected) {
				return rpctypes.ErrGRPCNoLeader
			}
			return nil
		}

		intercept := requireLeader(2)
		if err := intercept(t.Context(), "", nil, nil, nil, ask); err != nil {
			t.Errorf("a member with a leader connects a second later: %v", err)
		}

		connected = time.Now().Add(time.Hour)
		if err := intercept(t.Context(), "", nil, nil, nil, ask); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			t.Errorf("no member has a leader: %v", err)
		}
	})
}

func awaitGet(t *testing.T, r *Remote, good func(error) bool) {
	t.Helper()
	for {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, _, err := r.Get(ctx, "head")
		cancel()
		if good(err) {
			return
		}
		if t.Context().Err() != nil {
			t.Fatal(err)
		}
	}
}
