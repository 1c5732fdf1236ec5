package journal

import (
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// Managers write to the external store themselves, so no member can refuse one of another release. The journal has to.

// formatWrittenBy returns the value that t gives Config.FormatKey, or nil.
func (s *Store) formatWrittenBy(t store.Txn) (value []byte) {
	for _, op := range t.Then {
		if op.Key == s.cfg.FormatKey {
			value = op.Value
		}
	}
	return value
}

// formatIn returns the value of Config.FormatKey in a state, or nil.
func (s *Store) formatIn(state memstore.State) []byte {
	for _, pair := range state.Pairs {
		if pair.Key == s.cfg.FormatKey {
			return pair.Value
		}
	}
	return nil
}

// checkFormat returns an error if this host must not take a value of Config.FormatKey, which may be nil, into its replica.
func (s *Store) checkFormat(value []byte) error {
	if value == nil || s.cfg.CheckFormat == nil {
		return nil
	}
	return s.cfg.CheckFormat(value)
}
