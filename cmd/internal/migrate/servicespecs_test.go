package migrate

import (
	"compress/gzip"
	"context"
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// prefixSealer marks what it seals, and opens nothing else.
type prefixSealer struct{}

func (prefixSealer) Seal(plain []byte) ([]byte, error) {
	return append([]byte("sealed "), plain...), nil
}

func (prefixSealer) Open(sealed []byte) ([]byte, error) {
	plain, isSealed := strings.CutPrefix(string(sealed), "sealed ")
	if !isSealed {
		return nil, errors.New("not sealed")
	}
	return []byte(plain), nil
}

// dyingStore fails all writes after a number of them.
type dyingStore struct {
	store.Store
	writesLeft int
}

var errStoreDied = errors.New("killed")

func (s *dyingStore) Txn(ctx context.Context, txn store.Txn) (store.Revision, error) {
	if s.writesLeft == 0 {
		return 0, errStoreDied
	}
	s.writesLeft--
	return s.Store.Txn(ctx, txn)
}

// migrateRecords runs a migration on records, and returns the result and the notifications. It checks that a second run writes nothing,
// and that a kill before any write does not change the result.
func migrateRecords(t *testing.T, run func(context.Context, Cluster) error, records map[string]string) (result map[string]string, notes string) {
	t.Helper()

	for writes := 0; ; writes++ {
		s := memstore.New()
		t.Cleanup(func() { s.Close() })
		for key, value := range records {
			if _, err := s.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte(value)}}}); err != nil {
				t.Fatal(err)
			}
		}
		runOn := func(s store.Store) error {
			return run(t.Context(), Cluster{Store: s, Sealer: prefixSealer{}, Notify: func(change string) { notes += change + "\n" }})
		}

		notes = ""
		firstErr := runOn(&dyingStore{Store: s, writesLeft: writes})
		firstNotes := notes
		if firstErr != nil {
			if err := runOn(s); err != nil || !errors.Is(firstErr, errStoreDied) {
				t.Fatalf("after %d writes: %v, and then %v", writes, firstErr, err)
			}
		}
		if err := runOn(&dyingStore{Store: s}); err != nil {
			t.Fatalf("a second run writes: %v", err)
		}

		pairs, _, _ := s.Range(t.Context(), "", store.ReadLocal)
		now := map[string]string{}
		for _, pair := range pairs {
			now[pair.Key] = string(pair.Value)
		}
		if result != nil && !maps.Equal(now, result) {
			t.Fatalf("a kill after %d writes changes the result", writes-1)
		}
		result = now
		if firstErr == nil {
			return result, firstNotes
		}
	}
}

func treeOf(value string) jsonTree {
	tree, _ := decodeTree([]byte(value))
	return tree
}

// gzippedJSON returns a record as the releases before protocol 8 have compressed it.
func gzippedJSON(text string) string {
	var compressed strings.Builder
	writer := gzip.NewWriter(&compressed)
	_, _ = writer.Write(treeOf(text).encode()) // into memory
	_ = writer.Close()
	return compressed.String()
}

// wantTrees compares records as JSON, gzipped or not.
func wantTrees(t *testing.T, got, want map[string]string) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("there are %d records, want %d", len(got), len(want))
	}
	for key := range want {
		gotTree, gotGzip := decodeTree([]byte(got[key]))
		wantTree, wantGzip := decodeTree([]byte(want[key]))
		if string(gotTree.encode()) != string(wantTree.encode()) || gotGzip != wantGzip || (wantTree == nil && got[key] != want[key]) {
			t.Errorf("%s is\n%s, want\n%s", key, gotTree.encode(), wantTree.encode())
		}
	}
}

// recordsWithSpec returns a service, a release and a plan that have a spec in every place.
func recordsWithSpec(spec string) map[string]string {
	services := `[{"Spec":` + spec + `}]`
	return map[string]string{
		"service/1":            `{"id":"1","version":9007199254740993,"spec":` + spec + `,"previous":` + spec + `}`,
		"service/damaged":      `{"id":`,
		"stack-release/shop/1": gzippedJSON(`{"Services":` + services + `}`),
		"stack-course/shop":    gzippedJSON(`{"Plan":` + services + `,"Back":{"Restore":` + services + `,"OneShots":` + services + `}}`),
	}
}
