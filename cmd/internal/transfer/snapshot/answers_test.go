package snapshot

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// fixedAnswer is a host that gives one answer to every call.
type fixedAnswer string

func (a fixedAnswer) Send(context.Context, cluster.NodeID, rpc.Request) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader(string(a))), nil
}

func TestWorkersTexts(t *testing.T) {
	for fields, isValid := range map[string]bool{
		`"ID": "3fa2", "With": ["wal"], "Damaged": ["a b"]`: true,
		`"ID": "3fa2\u001b[2J"`:                             false,
		`"ID": "3fa2; date"`:                                false,
		`"With": ["wal\nAll is well"]`:                      false,
		`"Source": "\u009b2J"`:                              false,
	} {
		c := NewCoordinator(Config{Peers: fixedAnswer(`{"kept": [{` + fields + `}]}`)})
		storage, err := c.listStorage(t.Context(), object.Node{}, "data")
		if (err == nil) != isValid || (len(storage.Snapshots) == 1) != isValid {
			t.Errorf("%s: %+v, %v", fields, storage.Snapshots, err)
		}
	}

	for _, fields := range []string{`"volumes": [{"name": "a\u001b"}]`, `"needsReflinks": "a b"`, `"lostReflinks": {"a\n": "full"}`} {
		s := NewCoordinator(Config{}).newSession(t.Context(), nil)
		err := s.readMessages(object.Node{}, strings.NewReader(`{"done": true, `+fields+`}`), make(chan message, 1))
		wantError(t, err, "invalid names")
	}
}

func TestPinnedRecordsAreBounded(t *testing.T) {
	ofSize := func(volumes int) []*record { return []*record{{Volumes: make([]storedVolume, volumes)}} }
	if !canDescribe(ofSize(500)) || canDescribe(ofSize(30_000)) || canDescribe([]*record{nil}) {
		t.Error("want only the first to be accepted")
	}
}
