package keyring

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
)

// Set seals and opens records outside a running cluster, such as those of a backup. It is not safe for concurrent use.
type Set struct{ keys []Key }

// NewSet returns a Set of the keys, with the newest last.
func NewSet(keys []Key) *Set { return &Set{slices.Clone(keys)} }

// Keys returns the keys, including one that Seal has made.
func (s *Set) Keys() []Key { return s.keys }

// Seal encrypts with the newest key. It makes one if there is none.
func (s *Set) Seal(plain []byte) ([]byte, error) {
	if len(s.keys) == 0 {
		s.keys = []Key{NewKey()}
	}
	return s.keys[len(s.keys)-1].Seal(plain)
}

// Open decrypts what one of the keys has sealed.
func (s *Set) Open(sealed []byte) ([]byte, error) {
	id, err := KeyOf(sealed)
	if err != nil {
		return nil, err
	}
	for _, key := range s.keys {
		if key.ID() == id {
			return key.Open(sealed)
		}
	}
	return nil, fmt.Errorf("decrypt secret: its key %s is missing: %w", id, errdefs.ErrNotFound)
}
