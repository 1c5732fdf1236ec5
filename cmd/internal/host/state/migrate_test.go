package state

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
)

// TestMigration opens the file of the first release.
func TestMigration(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	db, err := bolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}

	old := map[string]string{
		"c1": `{"spec":{"id":"c1","name":"web","hostConfig":{}},"status":{"state":"running","pid":7}}`,
		"c2": `{"spec":{"id":"c2","name":"bare","hostConfig":{}},"status":{"state":"exited","exitCode":3}}`,
	}

	err = db.Update(func(tx *bolt.Tx) error {
		meta, err1 := tx.CreateBucket([]byte("meta"))
		c, err2 := tx.CreateBucket([]byte("containers"))
		n, err3 := tx.CreateBucket([]byte("networks"))
		if err := errors.Join(err1, err2, err3, meta.Put([]byte("version"), []byte("5")), meta.Put([]byte("identity"), []byte("me")), n.Put([]byte("n1"), []byte(`{"id":"n1"}`))); err != nil {
			return err
		}
		for k, v := range old {
			if err := c.Put([]byte(k), []byte(v)); err != nil {
				return err
			}
		}
		return nil
	})

	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}

	for range 2 { // the second time there is nothing to do
		st, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}

		got := map[string]Container{}
		if err := Each(st, Containers, func(r Container) { got[r.Spec.ID] = r }); err != nil {
			t.Fatal(err)
		}

		if got["c1"].Status.Pid != 7 || got["c2"].Status.ExitCode != 3 {
			t.Errorf("Containers: %+v", got)
		}
		if id, err := st.Identity(); id != "me" || err != nil {
			t.Error(id, err)
		}

		var nets int
		if err := errors.Join(Each(st, Networks, func(struct{}) { nets++ }), st.Close()); err != nil || nets != 1 {
			t.Error(nets, err)
		}
	}

	setVersion(t, path, "99")
	if _, err := Open(path); err == nil || !strings.Contains(err.Error(), "schema version 99 is newer than this minictl's 7") {
		t.Error(err)
	}

	setVersion(t, path, "x")
	if _, err := Open(path); err == nil || !strings.Contains(err.Error(), `schema version "x" is none of minictl's`) {
		t.Error(err)
	}
}

func TestOnlyRaiseVersionRaisesTheVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	versionAfter := func(change func(*DB) error) (stored string) {
		t.Helper()
		db, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		changeErr := change(db)
		readErr := db.View(func(tx *bolt.Tx) error {
			stored = string(tx.Bucket([]byte("meta")).Get([]byte("version")))
			return nil
		})
		if err := errors.Join(changeErr, readErr, db.Close()); err != nil {
			t.Fatal(err)
		}
		return stored
	}
	nothing := func(*DB) error { return nil }

	if got := versionAfter(nothing); got != "7" {
		t.Errorf("a new file has version %s", got)
	}
	for _, old := range []string{"5", "6"} {
		setVersion(t, path, old)
		if got := versionAfter(nothing); got != old {
			t.Errorf("Open has changed version %s to %s", old, got)
		}
		for range 2 {
			if got := versionAfter((*DB).RaiseVersion); got != "7" {
				t.Errorf("RaiseVersion has changed version %s to %s", old, got)
			}
		}
	}
}

func setVersion(t *testing.T, path, v string) {
	t.Helper()
	db, err := bolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bolt.Tx) error { return tx.Bucket([]byte("meta")).Put([]byte("version"), []byte(v)) })
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
}
