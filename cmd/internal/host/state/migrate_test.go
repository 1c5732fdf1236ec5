package state

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
)

// TestMigration brings the schema of the first version up to date: binds are resolved, nothing else changes.
func TestMigration(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	db, err := bolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}

	old := map[string]string{
		"c1": `{"spec":{"id":"c1","name":"web","config":{"Volumes":{"/image":{}}},"hostConfig":{"Binds":["/a:/b:ro","/a:/t:nocopy"],"Tmpfs":{"/t":""},"Mounts":[{"Type":"bind","Source":"/c","Target":"/d"},{"Type":"tmpfs","Target":"/e"}]}},"status":{"state":"running","pid":7}}`,
		"c2": `{"spec":{"id":"c2","name":"bare","hostConfig":{}},"status":{"state":"exited","exitCode":3}}`,
	}

	err = db.Update(func(tx *bolt.Tx) error {
		meta, err1 := tx.CreateBucket([]byte("meta"))
		c, err2 := tx.CreateBucket([]byte("containers"))
		n, err3 := tx.CreateBucket([]byte("networks"))
		if err := errors.Join(err1, err2, err3, meta.Put([]byte("version"), []byte("1")), meta.Put([]byte("identity"), []byte("me")), n.Put([]byte("n1"), []byte(`{"id":"n1"}`))); err != nil {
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

		var targets []string
		for _, m := range got["c1"].Spec.Mounts {
			targets = append(targets, fmt.Sprintf("%s%s %v %v", m.Source, m.Target, m.ReadOnly, m.Create))
		}

		if want := []string{"/a/b true true", "/a/t false true", "/c/d false false"}; !slices.Equal(targets, want) {
			t.Errorf("mounts %v, want %v", targets, want)
		}
		if got["c1"].Status.Pid != 7 || got["c2"].Status.ExitCode != 3 || len(got["c2"].Spec.Mounts) != 0 {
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
	if _, err := Open(path); err == nil || !strings.Contains(err.Error(), "schema version 99 is newer than this minictl's "+version) {
		t.Error(err)
	}

	setVersion(t, path, "x")
	if _, err := Open(path); err == nil || !strings.Contains(err.Error(), `schema version "x" is none of minictl's`) {
		t.Error(err)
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
