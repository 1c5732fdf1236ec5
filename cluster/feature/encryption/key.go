package encryption

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha512"

	"filippo.io/edwards25519"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
)

// Key is an X25519 key, as WireGuard takes it.
type Key = [32]byte

// A host's key is an Ed25519 key, converted as libsodium and age do it. It can then sign its owner's ID, which X25519 cannot.
// WireGuard knows a peer only by its key, so a worker that published another host's would cut that host off.

// newKey returns a private key, and the public part for its owner's record. generation is the number of the key
// rotation that the key is made for.
func newKey(owner node.ID, generation uint64) (seed []byte, public node.TunnelKey) {
	seed = make([]byte, ed25519.SeedSize)
	rand.Read(seed)

	key := ed25519.NewKeyFromSeed(seed)

	return seed, node.TunnelKey{Key: key[ed25519.SeedSize:], Proof: ed25519.Sign(key, claim(owner)), Generation: generation}
}

// claim returns the message that a host signs to prove that a key is its own.
func claim(owner node.ID) []byte { return []byte("minictl tunnel key of " + owner) }

// privateKey derives the X25519 private key from a seed, by hashing and clamping it (RFC 8032 section 5.1.5).
func privateKey(seed []byte) Key {
	sum := sha512.Sum512(seed)
	key := Key(sum[:32])
	key[0], key[31] = key[0]&248, key[31]&127|64

	return key
}

// publicKey converts a published key. ok is false unless its owner holds the private half.
func publicKey(owner node.ID, k node.TunnelKey) (key Key, ok bool) {
	if len(k.Key) != ed25519.PublicKeySize || !ed25519.Verify(k.Key, claim(owner), k.Proof) {
		return Key{}, false
	}

	point, err := new(edwards25519.Point).SetBytes(k.Key)
	if err != nil {
		return Key{}, false
	}

	return Key(point.BytesMontgomery()), true
}

// hasKey reports whether st holds a private key. A backup has only the public half.
func hasKey(st statedir.State) bool { return len(st.TunnelKey) == ed25519.SeedSize }
