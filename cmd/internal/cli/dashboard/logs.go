package dashboard

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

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
