package dashboard

import (
	"context"
	"encoding/json"
	"net/http"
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

// scriptedDaemon logs the same lines for each request. A follower's ends when isDone is closed.
type scriptedDaemon struct {
	echoDaemon
	lines  []api.LogLine
	isDone chan struct{}
}

func (d scriptedDaemon) StackLogs(_ context.Context, opts api.StackLogsOptions, handle func(api.LogLine) error) error {
	for _, line := range d.lines {
		if err := handle(line); err != nil {
			return err
		}
	}
	if opts.Follow {
		<-d.isDone
	}
	return nil
}

func TestLongLineIsFoundWhole(t *testing.T) {
	start := strings.Repeat("x", 16<<10-3) + "nee"
	d := scriptedDaemon{lines: []api.LogLine{
		{Host: "a", Text: []byte(start)},
		{Host: "b", Text: []byte("between\n")},
		{Host: "a", Text: []byte("dle\x1b(B\x1b[38:5:1m \x1b]8;;http://a/\x1b\\link\x1b]8;;\a\x1b[2 q\n")},
	}}
	w := httptest.NewRecorder()
	newServer("", d, d).serveLogs(w, httptest.NewRequestWithContext(t.Context(), "GET", "/logs?search=needle&until=1", nil))

	var got logEntry
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || got.Text != start+"dle link" || got.Parts != 2 {
		t.Errorf("%v: got %q in %d parts", err, strings.TrimLeft(got.Text, "x"), got.Parts)
	}
}

func TestFollowerLearnsThatNothingMatches(t *testing.T) {
	d := scriptedDaemon{lines: []api.LogLine{{Time: "2026-01-02T03:04:05Z", Text: []byte("fine\n")}}, isDone: make(chan struct{})}
	server := httptest.NewServer(http.HandlerFunc(newServer("", d, d).serveLogs))
	defer server.Close()
	defer close(d.isDone)

	response, err := server.Client().Get(server.URL + "?search=error")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var got logEntry
	if err := json.NewDecoder(response.Body).Decode(&got); err != nil || !got.IsEmpty {
		t.Errorf("%v: got %+v", err, got)
	}
}
