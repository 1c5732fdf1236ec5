package server

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/term"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// containerWait sends its header as soon as the wait is registered. docker run calls wait before start, and blocks
// until it has read that header.
func (s *server) containerWait(w http.ResponseWriter, c *call) error {
	condition := container.WaitConditionNotRunning
	if text := c.text("condition"); text != "" {
		condition = container.WaitCondition(text)
	}

	switch condition {
	case container.WaitConditionNotRunning, container.WaitConditionNextExit, container.WaitConditionRemoved:
	default:
		return apierror.Invalid("invalid condition: %s", input.Quote(string(condition)))
	}

	answers, err := s.Container.ContainerWait(c.Context(), c.name, condition)
	if err != nil {
		return err
	}

	w.Header().Set("Content-Type", "application/json")
	if c.since(30) { // older clients treat the header as the exit
		w.WriteHeader(http.StatusOK)
		streaming.Flush(w)
	}

	select {
	case answer, ok := <-answers:
		if !ok {
			return io.ErrUnexpectedEOF // a back-end bug; the client must not read "exit code 0"
		}
		_ = json.NewEncoder(w).Encode(answer)
	case <-c.Context().Done():
	}
	return nil
}

// containerAttach answers 101 only when the stream is registered, so that a start after it loses no output.
func (s *server) containerAttach(w http.ResponseWriter, c *call) error {
	opts, err := c.attachOptions()
	if err != nil {
		return err
	}

	ctx, cancel := c.streaming()
	defer cancel()

	stream, tty, err := s.attach(ctx, c.name, opts)
	if err != nil {
		return err
	}

	c.dropBody()
	conn, err := streaming.Hijack(w, c.Request, c.streamType(tty))
	if err != nil {
		_ = stream.Close()
		return err
	}

	conn.Pump(ctx, stream, opts.Stdin)
	return nil
}

// attach returns a container's streams and reports whether they belong to a terminal, whose output is not framed.
func (s *server) attach(ctx context.Context, name string, opts api.AttachOptions) (_ api.Stream, tty bool, err error) {
	if tty, err = s.Container.ContainerTTY(ctx, name); err != nil {
		return nil, false, err
	}
	stream, err := s.Container.ContainerAttach(ctx, name, opts)
	return stream, tty, err
}

// attachOptions parses the parameters shared by the hijacked and the websocket attach.
func (c *call) attachOptions() (api.AttachOptions, error) {
	keys := c.text("detachKeys")
	if keys != "" {
		if _, err := term.ToBytes(keys); err != nil {
			return api.AttachOptions{}, apierror.Invalid("Invalid detach keys (%s) provided", input.Clip(keys))
		}
	}
	return api.AttachOptions{
		Stream: c.flag("stream"), Logs: c.flag("logs"), DetachKeys: keys,
		Stdin: c.flag("stdin"), Stdout: c.flag("stdout"), Stderr: c.flag("stderr"),
	}, nil
}

// streamType returns the content type that tells a client whether to demultiplex. Before API 1.42 it is always raw.
func (c *call) streamType(tty bool) string {
	if tty || !c.since(42) {
		return types.MediaTypeRawStream
	}
	return types.MediaTypeMultiplexedStream
}

// containerLogs validates the request before writing, because the status cannot change afterwards.
func (s *server) containerLogs(w http.ResponseWriter, c *call) error {
	opts, err := c.logsOptions()
	if err != nil {
		return err
	}
	tty, err := s.Container.ContainerTTY(c.Context(), c.name)
	if err != nil {
		return err
	}
	return c.sendLogs(w, opts, tty, func(out *streaming.Flusher) error { return s.Container.ContainerLogs(c.Context(), c.name, opts, out) })
}

// logsOptions parses the parameters of a logs request.
func (c *call) logsOptions() (api.LogsOptions, error) {
	opts := api.LogsOptions{
		Stdout: c.flag("stdout"), Stderr: c.flag("stderr"), Follow: c.flag("follow"),
		Timestamps: c.flag("timestamps"), Details: c.flag("details"),
		Since: c.text("since"), Until: c.text("until"), Tail: c.text("tail"),
	}
	if !opts.Stdout && !opts.Stderr {
		return opts, apierror.Invalid("Bad parameters: you must choose at least one stream")
	}

	for key, text := range map[string]string{"since": opts.Since, "until": opts.Until} {
		if err := checkTime(key, text); err != nil {
			return opts, err
		}
	}

	if _, err := strconv.Atoi(opts.Tail); err != nil {
		opts.Tail = "all" // docker also treats any non-number as "all"
	}
	return opts, nil
}

// sendLogs responds with the output of write.
func (c *call) sendLogs(w http.ResponseWriter, opts api.LogsOptions, tty bool, write func(*streaming.Flusher) error) error {
	out := &streaming.Flusher{W: w}
	w.Header().Set("Content-Type", c.streamType(tty))
	if opts.Follow {
		out.Begin() // a follower of a silent container must know that it is connected
	}

	err := write(out)
	if err == nil || c.Context().Err() != nil {
		out.Begin()
		return nil
	}

	if !out.Begun {
		return err
	}

	// The status has been sent, so report the error in the stream, as docker does.
	_, _ = out.Write(streaming.Frame(tty, streaming.Stderr, "Error grabbing logs: "+message(err)+"\n"))
	return nil
}

// checkTime accepts Unix seconds, with an optional fraction, and RFC 3339.
func checkTime(key, text string) error {
	if text == "" {
		return nil
	}
	if _, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return nil
	}
	secs, frac, _ := strings.Cut(text, ".")
	if _, err := strconv.ParseInt(secs, 10, 64); err == nil {
		if _, err := strconv.ParseUint("0"+frac, 10, 64); err == nil {
			return nil
		}
	}
	return apierror.Invalid("invalid value %s for %q: must be Unix seconds or RFC 3339", input.Quote(text), key)
}
