package router

import (
	"encoding/json"
	"io"
	"net/http"

	"github.com/moby/moby/api/types"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// LogsOptions parses the parameters of a logs request.
func (r *Request) LogsOptions() (api.LogsOptions, error) {
	var opts api.LogsOptions
	err := api.DecodeQuery(r.Query, endpoint.LogsQuery(&opts))
	return opts, err
}

// StreamContentType returns the content type that tells a client whether to demultiplex. Before API 1.42 it is always raw.
func (r *Request) StreamContentType(tty bool) string {
	if tty || !r.Version.Since(42) {
		return types.MediaTypeRawStream
	}
	return types.MediaTypeMultiplexedStream
}

// SendLogs responds with the output of write.
func (r *Request) SendLogs(w http.ResponseWriter, opts api.LogsOptions, tty bool, write func(*streaming.Flusher) error) error {
	out := &streaming.Flusher{W: w}
	w.Header().Set("Content-Type", r.StreamContentType(tty))
	if opts.Follow {
		out.Begin() // a follower of a silent container must know that it is connected
	}

	err := write(out)
	if err == nil || r.Context().Err() != nil {
		out.Begin()
		return nil
	}

	if !out.Begun {
		return err
	}

	// The status has been sent, so report the error in the stream, as docker does.
	_, _ = out.Write(streaming.Frame(tty, streaming.Stderr, "Error grabbing logs: "+ErrorText(err)+"\n"))
	return nil
}

// SendLogLines responds with the api.LogLines that write produces. An error of write becomes the last line, since the
// status has been sent by then. A client that asks for gzip gets it, because the lines' labels double their size.
func (r *Request) SendLogLines(w http.ResponseWriter, write func(io.Writer) error) error {
	flusher := &streaming.Flusher{W: w}
	var out io.Writer = flusher
	if r.Header.Get("Accept-Encoding") == "gzip" { // as Go's clients write it
		w.Header().Set("Content-Encoding", "gzip")
		compressed := streaming.NewGzipWriter(flusher)
		defer compressed.Close()
		out = compressed
	}

	flusher.Begin()
	if err := write(out); err != nil {
		_ = json.NewEncoder(out).Encode(api.LogLine{Missing: ErrorText(err)}) // fails only if the client is gone
	}
	return nil
}
