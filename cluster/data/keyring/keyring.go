// Package keyring holds the keys that encrypt secrets in the cluster's store. Each host keeps them in a file.
//
// There can be several keys: two hosts may create the first one at the same time, and removing a host retires the
// current one. Sealed data names its key. A host keeps all keys for as long as it is a member.
package keyring

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/atomicfile"
)

const (
	keyBytes = 32 // AES-256
	idBytes  = 8
	// form is the first byte of sealed data. The key's ID, the nonce and the GCM ciphertext follow.
	form      = 1
	headBytes = 1 + idBytes
)

// Key is 32 random bytes.
type Key []byte

// NewKey returns a random key.
func NewKey() Key {
	k := make(Key, keyBytes)
	rand.Read(k) // documented never to fail
	return k
}

// ID returns a name for k that does not reveal it.
func (k Key) ID() string { return fmt.Sprintf("%x", k.id()) }

func (k Key) id() []byte {
	sum := sha256.Sum256(k)
	return sum[:idBytes]
}

func (k Key) aead() (cipher.AEAD, error) {
	b, err := aes.NewCipher(k)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(b)
}

// Seal encrypts and authenticates plain with AES-256-GCM.
func (k Key) Seal(plain []byte) ([]byte, error) {
	a, err := k.aead()
	if err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	head := append([]byte{form}, k.id()...)
	return a.Seal(slices.Clone(head), nil, plain, head), nil
}

// KeyOf returns the ID of the key that opens sealed.
func KeyOf(sealed []byte) (id string, err error) {
	if len(sealed) < headBytes || sealed[0] != form {
		return "", fmt.Errorf("decrypt secret: unknown format: %w", errdefs.ErrDataLoss)
	}
	return fmt.Sprintf("%x", sealed[1:headBytes]), nil
}

// Open decrypts the result of Seal.
func (k Key) Open(sealed []byte) ([]byte, error) {
	if id, err := KeyOf(sealed); err != nil || id != k.ID() {
		return nil, errors.Join(err, fmt.Errorf("decrypt secret: key %s is not its key: %w", k.ID(), errdefs.ErrDataLoss))
	}
	a, err := k.aead()
	if err != nil {
		return nil, fmt.Errorf("decrypt secret: %w", err)
	}
	plain, err := a.Open(nil, nil, sealed[headBytes:], sealed[:headBytes])
	if err != nil {
		return nil, fmt.Errorf("decrypt secret: it was changed: %w: %w", err, errdefs.ErrDataLoss)
	}
	return plain, nil
}

// Ring is a host's set of keys, backed by a file of mode 0600. It is safe for concurrent use.
type Ring struct {
	path string

	mu   sync.Mutex
	keys []Key
}

// content is the file's format.
type content struct {
	Version int   `json:"version"`
	Keys    []Key `json:"keys"`
}

// Load reads the ring at path. On error it still returns a usable, empty ring, because other members may have the keys.
func Load(path string) (*Ring, error) {
	r := &Ring{path: path}
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}

	var c content
	if err == nil {
		err = json.Unmarshal(b, &c)
	}
	if err == nil {
		err = Check(c.Keys)
	}
	if err != nil {
		return r, fmt.Errorf("read %s: %w", path, err)
	}

	r.keys = c.Keys
	return r, nil
}

// Check returns an error if a key has the wrong length.
func Check(keys []Key) error {
	if slices.ContainsFunc(keys, func(k Key) bool { return len(k) != keyBytes }) {
		return fmt.Errorf("a key for secrets has %d bytes: %w", keyBytes, errdefs.ErrInvalidArgument)
	}
	return nil
}

// Keys returns all keys.
func (r *Ring) Keys() []Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.keys)
}

// Key returns the key with the given ID.
func (r *Ring) Key(id string) (Key, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.keys, func(k Key) bool { return k.ID() == id })
	if i < 0 {
		return nil, false
	}
	return r.keys[i], true
}

// Add adds keys and writes them to disk.
func (r *Ring) Add(keys ...Key) error {
	if err := Check(keys); err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	next := slices.Clone(r.keys)
	for _, k := range keys {
		if !slices.ContainsFunc(next, func(have Key) bool { return bytes.Equal(have, k) }) {
			next = append(next, k)
		}
	}
	if len(next) == len(r.keys) {
		return nil
	}

	b, err := json.Marshal(content{Version: 1, Keys: next})
	if err != nil {
		return fmt.Errorf("keep the keys of secrets: %w", err)
	}

	if err := atomicfile.Write(r.path, b); err != nil {
		return fmt.Errorf("keep the keys of secrets: %w", err)
	}

	r.keys = next
	return nil
}

// Forget deletes all keys and the file.
func (r *Ring) Forget() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keys = nil
	if err := os.Remove(r.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("forget the keys of secrets: %w", err)
	}
	return nil
}
