package feed

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/testing/seeds"
)

// TestUpdatesAddUp sends random states one after another, as differences in JSON.
func TestUpdatesAddUp(t *testing.T) {
	t.Parallel()

	rng := rand.New(rand.NewPCG(seeds.First(t), 1))
	var sent, have []store.Pair
	for range 2000 {
		var now []store.Pair
		for key := range 6 {
			if rng.IntN(3) > 0 {
				now = append(now, store.Pair{Key: fmt.Sprint("k", key), Value: []byte{byte(rng.IntN(2))}, Rev: store.Revision(1 + rng.IntN(2))})
			}
		}

		var u, got update
		u.Put, u.Del = diff(sent, now)
		for _, p := range u.Put {
			if slices.ContainsFunc(sent, func(q store.Pair) bool { return reflect.DeepEqual(p, q) }) {
				t.Fatalf("%v is sent again", p)
			}
		}

		line, err := json.Marshal(u)
		if err == nil {
			err = json.Unmarshal(line, &got)
		}
		if have = got.apply(have); err != nil || fmt.Sprint(have) != fmt.Sprint(now) {
			t.Fatalf("%v and %s make %v, want %v: %v", sent, line, have, now, err)
		}
		sent = now
	}
}

func FuzzUpdate(f *testing.F) {
	f.Add(`{"index":3,"rev":3,"put":[{"key":"c","rev":3},{"key":"a","rev":2},{"key":"c","rev":1}],"del":["b","z"]}`)

	f.Fuzz(func(t *testing.T, line string) {
		var u update
		if json.Unmarshal([]byte(line), &u) != nil {
			return
		}

		pairs := u.apply([]store.Pair{{Key: "b", Rev: 1}, {Key: "d", Rev: 1}})
		for i := 1; i < len(pairs); i++ {
			if pairs[i-1].Key >= pairs[i].Key {
				t.Fatalf("out of order: %v", pairs)
			}
		}
	})
}

// openAlone opens a Follower on a file with that content. It reaches no manager.
func openAlone(t *testing.T, content string) (*Follower, *strings.Builder) {
	t.Helper()

	path, log := filepath.Join(t.TempDir(), "feed.json"), new(strings.Builder)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}

	f := Open(Config{
		MajorityAlive: func() bool { return false },
		ScaleTimeout:  func(_ node.ID, d time.Duration) time.Duration { return d },
		File:          path, Log: slog.New(slog.NewTextHandler(log, nil)),
		Managers: func() []node.ID { return nil }, Client: func() rpc.Sender { return nil },
	})
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return f, log
}

// fileV1 is a file of version 1, which every later release must read.
const fileV1 = `{"version":1,"rev":7,"pairs":[{"key":"network/n","value":"e30=","rev":5}]}`

func TestFile(t *testing.T) {
	t.Parallel()

	f, _ := openAlone(t, fileV1)
	if pairs, rev, err := f.Range(t.Context(), "", false); err != nil || rev != 7 || len(pairs) != 1 || string(pairs[0].Value) != "{}" {
		t.Errorf("the copy is %v at %d: %v", pairs, rev, err)
	}

	// The managers have it all, so a bad file must not keep the daemon from starting.
	for content, want := range map[string]string{
		fileV1[:30]:                          "unexpected end",
		strings.Replace(fileV1, "1", "2", 1): "it has version 2",
	} {
		if f, log := openAlone(t, content); f.AppliedIndex() != 0 || !strings.Contains(log.String(), want) {
			t.Errorf("%s: index %d, and the log says %s", content, f.AppliedIndex(), log)
		}
	}
}

func TestSavedCopyWaitsForMaySave(t *testing.T) {
	t.Parallel()

	f, _ := openAlone(t, fileV1)
	for _, maySave := range []bool{false, true} {
		f.cfg.MaySave = func() bool { return maySave }
		if err := f.Save(); err != nil {
			t.Fatal(err)
		}
		if content, _ := os.ReadFile(f.cfg.File); (string(content) != fileV1) != maySave {
			t.Errorf("MaySave is %t, and the file has %s", maySave, content)
		}
	}
	if len(f.unsaved) == 0 {
		t.Error("the refused save is forgotten")
	}
}

func FuzzFile(f *testing.F) {
	f.Add(fileV1)
	f.Add(`{"version":1,"rev":1,"pairs":[{"key":"b","rev":9},{"key":"a"},{"key":"a"}]}`)

	f.Fuzz(func(t *testing.T, content string) {
		copied, _ := openAlone(t, content)
		if _, _, err := copied.Range(t.Context(), "", false); err != nil {
			t.Error(err)
		}
	})
}
