package encryption

import (
	"bytes"
	"crypto/ecdh"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

func TestKeysAreAPair(t *testing.T) {
	for range 20 {
		seed, published := newKey("a", 0)
		private := privateKey(seed)
		key, err := ecdh.X25519().NewPrivateKey(private[:])
		if err != nil {
			t.Fatal(err)
		}

		if public, ok := publicKey("a", published); !ok || !bytes.Equal(public[:], key.PublicKey().Bytes()) {
			t.Fatalf("the public key is %x, want %x", public, key.PublicKey().Bytes())
		}
		if _, ok := publicKey("b", published); ok {
			t.Fatal("another host can publish the key")
		}
	}
}

func FuzzPublicKey(f *testing.F) {
	_, published := newKey("a", 0)
	f.Add(published.Key, published.Proof)
	f.Add([]byte{1}, []byte{})

	f.Fuzz(func(t *testing.T, key, proof []byte) {
		if public, ok := publicKey("a", node.TunnelKey{Key: key, Proof: proof}); !ok && public != (Key{}) {
			t.Error("a key that was refused is returned")
		}
	})
}

func TestChanges(t *testing.T) {
	now := node.Describe(node.Node{ID: "a", Name: "a"})
	encrypting, worker := now, now
	encrypting.Tunnel.Encrypted = true
	worker.Tunnel.Encrypted, worker.Role = true, node.Worker

	ahead, greedy := worker, worker
	ahead.Tunnel.Generation, greedy.Tunnel.Generation = 3, math.MaxUint64

	for _, c := range []struct {
		was    Settings
		member node.Node
		change Change
		want   string
	}{
		{Settings{}, now, Change{Encrypt: new(true)}, "{preparing 0 0 }"},
		{Settings{Phase: On}, now, Change{Encrypt: new(true)}, "{on 0 0 }"},
		{Settings{Phase: Preparing}, now, Change{Encrypt: new(false)}, "{ 0 0 anywhere}"},
		{Settings{}, encrypting, Change{Encrypt: new(false)}, "cannot be turned off"},
		{Settings{}, worker, Change{Encrypt: new(false)}, "{ 0 0 anywhere}"},
		{Settings{}, now, Change{Encrypt: new(true), RotateKeys: true}, "no keys to rotate"},
		{Settings{Phase: Preparing}, now, Change{RotateKeys: true}, "is under way"},
		{Settings{Phase: On, MTU: 1400}, now, Change{RotateKeys: true}, "{on 1 1400 }"},
		{Settings{Phase: On}, now, Change{RotateKeys: true}, "{on 1 0 }"},
		{Settings{Phase: On, Generation: 1}, ahead, Change{RotateKeys: true}, "{on 4 0 }"},
		{Settings{Phase: On, Generation: 1}, greedy, Change{RotateKeys: true}, "{on 2 0 }"},
		{Settings{MTU: 1400}, now, Change{MTU: new(0)}, "{ 0 0 }"},
		{Settings{}, now, Change{MTU: new(140)}, "want 706 to 9216"},
	} {
		set, err := c.was.with(c.change, map[node.ID]node.Node{c.member.ID: c.member})
		got := fmt.Sprint(set)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("from %v: %s, want %s", c.was, got, c.want)
		}
	}
}

func TestSameNumber(t *testing.T) {
	seen := map[uint32]node.ID{}
	for i := 0; ; i++ {
		id := node.ID(fmt.Sprint(i))
		twin, taken := seen[id.Number()]
		if seen[id.Number()] = id; !taken {
			continue
		}

		nodes := map[node.ID]node.Node{twin: node.Describe(node.Node{ID: twin, Name: "one"})}
		if !NumberTaken(id, nodes) || NumberTaken(twin, nodes) {
			t.Error("want the number taken for the other ID alone")
		}

		nodes[id] = node.Describe(node.Node{ID: id, Name: "two"})
		if err := checkMembers(nodes); err == nil || !strings.Contains(err.Error(), "same address") {
			t.Error(err)
		}

		return
	}
}

func TestQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q queue
		for ahead := 3; ahead > 0; ahead-- {
			if q.due(ahead, false) {
				t.Fatalf("due behind %d hosts in a queue that moves", ahead)
			}
			<-time.After(maxTurnWait - time.Second)
		}

		if <-time.After(time.Second); !q.due(1, false) {
			t.Error("a host that stands still holds the others up for good")
		}
		if q.due(1, false) || !q.due(0, false) {
			t.Error("the next rotation does not begin afresh")
		}
	})
}

func TestQueueWaitsOnceForADaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var first, second queue
		for range maxTurnWait / time.Second {
			if first.due(0, true) || second.due(1, true) {
				t.Fatal("due while a daemon has only just gone")
			}
			<-time.After(time.Second)
		}

		if !first.due(0, true) || second.due(1, true) {
			t.Error("after the wait the hosts do not take turns")
		}
		if !second.due(0, true) {
			t.Error("the second host waits for the daemon again")
		}
	})
}
