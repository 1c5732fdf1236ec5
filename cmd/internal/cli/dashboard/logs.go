package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// logEntry is one line of the response, which is newline-delimited JSON.
type logEntry struct {
	Time    string `json:",omitempty"`
	Replica string `json:",omitempty"` // empty for a message of minictl
	Text    string
	Found   bool `json:",omitempty"` // the line whose surroundings were asked for

	Parts   int  `json:",omitempty"` // how many of the log's lines a long line has taken, if several
	IsGap   bool `json:",omitempty"` // Text says why lines may be missing
	IsEmpty bool `json:",omitempty"` // not a line: there are none so far, and the response goes on
}

// serveLogs streams a service's log to the browser, filtered by the query's search text and period.
func (s *server) serveLogs(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	search := strings.ToLower(query.Get("search"))
	opts := api.StackLogsOptions{Stack: query.Get("stack"), Services: []string{query.Get("service")}}
	opts.Since = query.Get("since")
	opts.Until = query.Get("until")
	opts.Follow = opts.Until == ""
	opts.Tail = "all"
	if search == "" && opts.Follow { // otherwise the wanted lines need not be among the last
		opts.Tail = query.Get("tail")
	}

	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	response := http.NewResponseController(w)
	_ = response.Flush() // send the headers now, because the first line may be long in coming
	var sending sync.Mutex
	send := func(entry logEntry) error {
		sending.Lock()
		defer sending.Unlock()
		return errors.Join(json.NewEncoder(w).Encode(entry), response.Flush())
	}

	if around, err := time.Parse(time.RFC3339Nano, query.Get("around")); err == nil {
		s.sendSurroundings(r.Context(), opts, foundLine{query.Get("replica"), around, query.Get("text")}, send)
		return
	}

	var checking sync.WaitGroup
	defer checking.Wait()
	checkCtx, endCheck := context.WithCancel(r.Context())
	defer endCheck()
	if opts.Follow {
		checking.Go(func() { s.reportIfEmpty(checkCtx, opts, search, send) })
	}

	err := s.readEntries(r.Context(), opts, func(entry logEntry) error {
		if !entry.IsGap && !entry.contains(search) {
			return nil
		}
		if entry.Time != "" {
			endCheck()
		}
		return send(entry)
	})
	if err != nil {
		_ = send(logEntry{Text: apierror.Sentence(err), IsGap: true}) // the browser may have gone
	}
}

func (e logEntry) contains(lowerCase string) bool {
	return strings.Contains(strings.ToLower(e.Text), lowerCase)
}

// reportIfEmpty tells the browser if no past line has the search text. A follower cannot tell that from a slow answer.
func (s *server) reportIfEmpty(ctx context.Context, opts api.StackLogsOptions, search string, send func(logEntry) error) {
	opts.Follow = false
	err := s.readEntries(ctx, opts, func(entry logEntry) error {
		if entry.Time != "" && entry.contains(search) {
			return errEnoughLines
		}
		return nil
	})
	if err == nil && ctx.Err() == nil {
		_ = send(logEntry{IsEmpty: true}) // the browser may have gone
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
	err := s.readEntries(ctx, opts, func(entry logEntry) error {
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
