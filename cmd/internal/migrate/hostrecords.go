package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	bolt "go.etcd.io/bbolt"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

// rawFields is a JSON object whose fields stay as they are, unless a migration replaces them.
type rawFields map[string]json.RawMessage

// editList calls edit for each object in an array, and reports whether edit has changed one.
func (f rawFields) editList(field string, edit func(element rawFields) (isChanged bool)) (isChanged bool) {
	var elements []rawFields
	if json.Unmarshal(f[field], &elements) != nil {
		return false
	}
	for _, element := range elements {
		if edit(element) {
			isChanged = true
		}
	}
	f[field], _ = json.Marshal(elements) // they have just been decoded
	return isChanged
}

// editRecords calls edit for each record in a bucket of state.db, and stores those that edit reports as changed.
func editRecords(db *state.DB, bucket state.Bucket, edit func(record rawFields) (isChanged bool)) error {
	changed := map[string]rawFields{}
	err := db.EachKey(bucket, func(id string, value []byte) error {
		var record rawFields
		err := json.Unmarshal(value, &record)
		if err == nil && edit(record) {
			changed[id] = record
		}
		return err
	})
	if err != nil {
		return err
	}

	for id, record := range changed {
		if err := db.Put(bucket, id, record); err != nil {
			return fmt.Errorf("write %s %s: %w", bucket, id, err)
		}
	}
	return nil
}

// Commit follows [Files] once the upgrade cannot go back. It keeps earlier releases off the host's data, and removes what only they read.
// Each start repeats it, and it then writes nothing.
func Commit(root string, db *state.DB) error {
	if err := db.RaiseVersion(); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(root, excusedMountsFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// With this key, 0.4.0 applied the rules in DOCKER-USER.
	meta, key := []byte("meta"), []byte("docker-user")
	var hasKey bool
	err := db.View(func(tx *bolt.Tx) error {
		hasKey = tx.Bucket(meta).Get(key) != nil
		return nil
	})
	if err != nil || !hasKey {
		return err
	}
	return db.Update(func(tx *bolt.Tx) error { return tx.Bucket(meta).Delete(key) })
}
