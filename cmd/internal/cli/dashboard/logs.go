package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// firstLines is how many past lines of each replica the page gets before it follows the log. The limit does not apply
// to a search, or to a period with an end.
const firstLines = "300"

// logEntry is one line of the response, which is newline-delimited JSON.
type logEntry struct {
	Time    string `json:",omitempty"`
	Replica string `json:",omitempty"` // empty for a message of minictl
	Text    string
	Found   bool `json:",omitempty"` // the line whose surroundings were asked for
}

// terminalCodes matches the escape sequences with which programs color their logs.
var terminalCodes = regexp.MustCompile(`\x1b\[[0-9;?]*[A-Za-z]`)

// serveLogs streams a service's log to the browser, filtered by the query's search text and period.
func (s *server) serveLogs(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	search := strings.ToLower(query.Get("search"))
	opts := api.StackLogsOptions{Stack: query.Get("stack"), Services: []string{query.Get("service")}}
	opts.Until = query.Get("until")
	opts.Follow = opts.Until == ""
	opts.Tail = firstLines
	if search != "" || !opts.Follow {
		opts.Tail = "all"
		opts.Since = query.Get("since")
	}

	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	response := http.NewResponseController(w)
	_ = response.Flush() // send the headers now, because the first line may be long in coming
	send := func(entry logEntry) error { return errors.Join(json.NewEncoder(w).Encode(entry), response.Flush()) }

	if around, err := time.Parse(time.RFC3339Nano, query.Get("around")); err == nil {
		s.sendSurroundings(r.Context(), opts, foundLine{query.Get("replica"), around, query.Get("text")}, send)
		return
	}

	err := s.daemon.StackLogs(r.Context(), opts, func(line api.LogLine) error {
		entry := entryOf(line)
		// Missing is a notice that some logs cannot be read. It is shown whatever the search text.
		if line.Missing == "" && !strings.Contains(strings.ToLower(entry.Text), search) {
			return nil
		}
		return send(entry)
	})
	if err != nil {
		_ = send(logEntry{Text: apierror.Sentence(err)}) // the browser may have gone
	}
}

// The surroundings of a line. More of them follow it, as a stack trace does.
const (
	linesBefore  = 20
	linesAfter   = 40
	surroundTime = 5 * time.Minute
)

var errEnoughLines = errors.New("enough lines")

// foundLine identifies a line. Its time alone does not, because the lines of one write share that.
type foundLine struct {
	replica string
	time    time.Time
	start   string // of its text
}

// sendSurroundings sends a line, and its replica's lines before and after it.
func (s *server) sendSurroundings(ctx context.Context, opts api.StackLogsOptions, found foundLine, send func(logEntry) error) {
	opts.Follow = false
	opts.Tail = "all"
	opts.Since = strconv.FormatInt(found.time.Add(-surroundTime).Unix(), 10)
	opts.Until = strconv.FormatInt(found.time.Add(surroundTime).Unix(), 10)

	var before, after []logEntry
	err := s.daemon.StackLogs(ctx, opts, func(line api.LogLine) error {
		entry := entryOf(line)
		written, err := time.Parse(time.RFC3339Nano, entry.Time)
		entry.Found = len(after) == 0 && written.Equal(found.time) && strings.HasPrefix(entry.Text, found.start)
		switch {
		case err != nil || entry.Replica != found.replica:
		case len(after) == 0 && !entry.Found && !written.After(found.time):
			before = append(before[max(0, len(before)-linesBefore+1):], entry)
		case len(after) > linesAfter:
			return errEnoughLines
		default:
			after = append(after, entry)
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnoughLines) {
		after = append(after, logEntry{Text: apierror.Sentence(err)})
	}
	for _, entry := range append(before, after...) {
		_ = send(entry) // the browser may have gone
	}
}

func entryOf(line api.LogLine) logEntry {
	replica := line.Host
	if line.Slot > 0 { // the replica's number; a global service's replicas have none
		replica = fmt.Sprintf("%d@%s", line.Slot, line.Host)
	}

	switch {
	case line.Missing != "":
		return logEntry{Text: line.Missing}
	case line.Exited != nil:
		return logEntry{Text: fmt.Sprintf("%s exited with code %d", replica, *line.Exited)}
	}
	text := terminalCodes.ReplaceAllString(strings.TrimRight(string(line.Text), "\r\n"), "")
	return logEntry{Time: line.Time, Replica: replica, Text: text}
}
