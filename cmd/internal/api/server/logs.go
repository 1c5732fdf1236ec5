package server

import (
	"encoding/json"
	"io"
	"net/http"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// stackLogs is a minictl extension. One request has the lines of all replicas, since over ssh each is dear.
func (s *server) stackLogs(w http.ResponseWriter, c *call) (err error) {
	o := api.StackLogsOptions{Stack: c.text("stack"), Services: c.query["service"], Node: c.text("node")}
	if o.LogsOptions, err = c.logsOptions(); err != nil {
		return err
	}
	if o.Stack == "" {
		return apierror.Invalid("the parameter stack is missing")
	}
	if text := c.text("slot"); text != "" {
		slot, err := strconv.Atoi(text)
		if err != nil {
			return apierror.Invalid("invalid slot %s: want a number", input.Quote(text))
		}
		o.Slot = &slot
	}
	return sendLines(w, func(out io.Writer) error { return s.Logs.WriteStack(c.Context(), o, out) })
}

// sendLines answers with api.LogLines. An error is the last of them.
func sendLines(w http.ResponseWriter, write func(io.Writer) error) error {
	out := &streaming.Flusher{W: w}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out.Begin()
	if err := write(out); err != nil {
		_ = json.NewEncoder(out).Encode(api.LogLine{Missing: message(err)}) // fails only if the client is gone
	}
	return nil
}
