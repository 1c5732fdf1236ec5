package migrate

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyCommitRemovesWhatEarlierReleasesRead(t *testing.T) {
	h := newTestHost(t)
	h.put("meta", "version", json.RawMessage("6"))
	h.put("meta", "docker-user", true)
	h.writeFile(excusedMountsFile, "[]")
	remains := func() string {
		text, _ := os.ReadFile(filepath.Join(h.Root, excusedMountsFile))
		return h.record("meta", "version") + h.record("meta", "docker-user") + string(text)
	}

	h.check(Files(t.Context(), h.Host, 0))
	if got := remains(); got != "6true[]" {
		t.Errorf("after the migrations: %s", got)
	}
	for range 2 {
		h.check(Commit(h.Root, h.State))
		if got := remains(); got != "7" {
			t.Errorf("after the commit: %s", got)
		}
	}
}
