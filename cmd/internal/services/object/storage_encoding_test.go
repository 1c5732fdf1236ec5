package object

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

func copiedTogether(id string, volumes int) (snapshots []Snapshot) {
	var names []string
	for i := range volumes {
		names = append(names, fmt.Sprintf("%s_volume%04d", id, i))
	}
	for _, name := range names {
		snapshots = append(snapshots, Snapshot{VolumeCopy: api.VolumeCopy{ID: id, Volume: name, With: othersIn(names, name)}})
	}
	return snapshots
}

func TestReportOfOneReplicaWith500VolumesFits(t *testing.T) {
	report := Storage{Snapshots: append(copiedTogether("large", 500), copiedTogether("small", 2)...)}
	encoded, err := json.Marshal(report)
	if err != nil || len(encoded) > store.MaxTxn/4 {
		t.Fatalf("the report has %d bytes: %v", len(encoded), err)
	}

	var decoded Storage
	if err := json.Unmarshal(encoded, &decoded); err != nil || !reflect.DeepEqual(decoded, report) {
		t.Errorf("the report has changed on its way: %v", err)
	}
}

func TestReportCannotExpandWithoutBounds(t *testing.T) {
	huge := Storage{Snapshots: copiedTogether("huge", 1100)}
	if _, err := json.Marshal(huge); err == nil {
		t.Error("it was encoded")
	}

	groups := map[string][]string{"huge": huge.Snapshots[0].With}
	for i := range huge.Snapshots {
		huge.Snapshots[i].With = nil
	}
	encoded, err := json.Marshal(storedStorage{plainStorage: (*plainStorage)(&huge), Groups: groups})
	if err != nil || json.Unmarshal(encoded, new(Storage)) == nil {
		t.Errorf("it was decoded: %v", err)
	}
}
