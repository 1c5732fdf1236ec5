package keyring

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
)

// Set seals and opens records outside a running cluster, such as those of a backup. It is not safe for concurrent use.
type Set struct {
	keys []Key
	own  Key // made by the first Seal
}

// NewSet returns a Set that opens what the keys have sealed.
func NewSet(keys []Key) *Set { return &Set{keys: slices.Clone(keys)} }

// Keys returns the keys, including the one that Seal has made.
func (s *Set) Keys() []Key { return s.keys }

// Seal encrypts with a new key, because a host that was removed may know any of the others.
func (s *Set) Seal(plain []byte) ([]byte, error) {
	if s.own == nil {
		s.own = NewKey()
		s.keys = append(s.keys, s.own)
	}
	return s.own.Seal(plain)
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
