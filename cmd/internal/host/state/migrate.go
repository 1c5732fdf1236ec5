package state

import (
	"errors"
	"fmt"
	"strconv"

	bolt "go.etcd.io/bbolt"
)

// oldestVersion is the schema of the first release. The records of all versions since can be read alike.
const oldestVersion = 5

// checkVersion refuses a file of an unknown or a newer schema.
func checkVersion(stored string) error {
	have, err := strconv.Atoi(stored)
	if err != nil || have < oldestVersion {
		return fmt.Errorf("schema version %q is none of minictl's releases: is this its file?", stored)
	}
	if have > version {
		return fmt.Errorf("schema version %d is newer than this minictl's %d: install the newer minictl again", have, version)
	}
	return nil
}

// RaiseVersion gives the file this release's version, after which earlier releases refuse it. Open leaves the version alone, because
// an upgrade may still go back.
func (s *DB) RaiseVersion() error {
	err := s.Update(func(tx *bolt.Tx) error {
		about := tx.Bucket([]byte(meta))
		if string(about.Get([]byte("version"))) == strconv.Itoa(version) {
			return errUnchanged
		}
		return about.Put([]byte("version"), []byte(strconv.Itoa(version)))
	})
	if err != nil && !errors.Is(err, errUnchanged) {
		return fmt.Errorf("raise the version of state.db: %w", err)
	}
	return nil
}
