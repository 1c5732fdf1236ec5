package dashboard

import (
	"context"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// busyDaemon has two replicas that each log the numbers up to 200, ninety at a time.
type busyDaemon struct{ echoDaemon }

func (busyDaemon) StackLogs(_ context.Context, _ api.StackLogsOptions, handle func(api.LogLine) error) error {
	for i := range 400 {
		at := time.Unix(int64(i/2/90), 0).UTC().Format(time.RFC3339Nano)
		if err := handle(api.LogLine{Host: "a", Slot: 1 + i%2, Time: at, Text: []byte(strconv.Itoa(i / 2))}); err != nil {
			return err
		}
	}
	return nil
}

func TestLinesAroundAFoundOne(t *testing.T) {
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(t.Context(), "GET", "/logs?replica=2@a&around=1970-01-01T00:00:01Z&text=150", nil)
	newServer("127.0.0.1:4000", busyDaemon{}, echoDaemon{}).serveLogs(w, r)

	lines := strings.Fields(w.Body.String())
	if len(lines) != linesBefore+1+linesAfter || !strings.HasSuffix(lines[linesBefore], `"2@a","Text":"150","Found":true}`) {
		t.Errorf("the lines are\n%s", w.Body)
	}
}
