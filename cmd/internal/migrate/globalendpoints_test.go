package migrate

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

func TestMarkGlobalEndpoints(t *testing.T) {
	const running = `{"spec":{"id":"a"},"status":{"endpoints":[{"driver":"overlay","id":"1"},{"driver":"bridge","id":"2"}],"pid":7}}`
	const stopped = `{"status":{"state":"exited"},"spec":{"id":"b"}}`
	h := newTestHost(t)
	h.put(state.Containers, "a", json.RawMessage(running))
	h.put(state.Containers, "b", json.RawMessage(stopped))

	for range 2 {
		h.run(markGlobalEndpoints)
		if got := h.record(state.Containers, "a"); got != strings.Replace(running, `"overlay",`, `"overlay","global":true,`, 1) {
			t.Errorf("got %s", got)
		}
		if got := h.record(state.Containers, "b"); got != stopped {
			t.Errorf("got %s", got)
		}
	}
}
