package engine

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/logarchive"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/logs"
)

// Logs reads and measures containers' logs, and archives the logs of removed replicas.
type Logs struct {
	log        *slog.Logger
	containers *inventory.Inventory

	archive *logarchive.Archive
}

func newLogs(cfg Config) *Logs {
	return &Logs{
		log:        cfg.Log,
		containers: cfg.Containers,
		archive:    logarchive.New(filepath.Join(cfg.Root, "log-archive")),
	}
}

// ContainerLogs writes a container's output as the Engine API frames it: raw with a TTY, multiplexed without.
func (lg *Logs) ContainerLogs(ctx context.Context, ref string, o api.LogsOptions, w io.Writer) error {
	c, err := lg.containers.Find(ref)
	if err != nil {
		return err
	}
	return lg.writeLogs(ctx, c, logHooks{done: c.Gone()}, o, containerFramer(c, o), w)
}

func containerFramer(c *inventory.Container, o api.LogsOptions) framer {
	return framer{tty: c.Spec().Config.Tty, stamps: o.Timestamps, details: o.Details, goesOn: map[string]bool{}}
}

// taskLabels identify a container's task. docker's CLI expects them in the details of each log line.
var taskLabels = []string{object.LabelNode, object.LabelService, object.LabelTaskID}

// TaskLogs writes the output of a container that belongs to a service's task, multiplexed also if it has a terminal. Each
// piece of a long line begins with time and details, since other tasks' lines come between them.
func (lg *Logs) TaskLogs(ctx context.Context, id string, o api.LogsOptions, w io.Writer) error {
	f := framer{stamps: o.Timestamps, details: o.Details, task: map[string]string{}}
	if dir, isArchived := lg.archive.Dir(id); isArchived {
		return writeLogDir(ctx, dir, logHooks{}, o, f, w)
	}

	c, err := lg.containers.Find(id)
	if err != nil {
		return err
	}
	labels := c.Spec().Config.Labels
	for _, l := range taskLabels {
		if labels[l] == "" {
			return fmt.Errorf("container %s belongs to no service: %w", id, errdefs.ErrNotFound)
		}
		f.task[l] = labels[l]
	}
	if err := lg.writeLogs(ctx, c, logHooks{done: c.Gone()}, o, f, w); err != nil {
		return err
	}
	return writeFailedCheck(c.Status().Status, o, f, w)
}

// writeFailedCheck ends the log of a replica that runs on unhealthy with its check's output, which is the usual explanation. Only
// the shim can write to the log of a running container.
func writeFailedCheck(status container.Status, o api.LogsOptions, f framer, w io.Writer) error {
	line := container.FailedCheckLine(status.Health)
	isRequested := o.Stderr && !o.Follow && o.Tail != "0" && o.Until == ""
	if line == "" || !status.Running() || !isRequested {
		return nil
	}

	out := bufio.NewWriter(w)
	if err := f.write(out, logs.Entry{Time: time.Now(), Stream: logs.Stderr, Line: []byte(line + "\n")}); err != nil {
		return err
	}
	return out.Flush()
}

// logHooks tie the reading of a log to its container's life. Both may be nil.
type logHooks struct {
	done   <-chan struct{} // closed when the log's writer has ended; without it, nothing is followed
	opened func()          // called once the files may be removed
}

func (lg *Logs) writeLogs(ctx context.Context, c *inventory.Container, hooks logHooks, o api.LogsOptions, f framer, w io.Writer) error {
	spec := c.Spec()
	if !o.Stdout && !o.Stderr {
		return apierror.Invalid("Bad parameters: you must choose at least one stream")
	}

	if log, err := container.NewLog(&spec); err == nil && log.None {
		return apierror.Unsupported("configured logging driver does not support reading")
	}

	return writeLogDir(ctx, lg.logDir(c.ID), hooks, o, f, w)
}

// writeLogDir writes the log in dir.
func writeLogDir(ctx context.Context, dir string, hooks logHooks, o api.LogsOptions, f framer, w io.Writer) error {
	opts, err := logOptions(o)
	if err != nil {
		return err
	}

	opts.Done, opts.Opened = hooks.done, hooks.opened
	opts.Follow = o.Follow && opts.Done != nil
	// Lines are batched while more are ready: each write costs a system call on both ends.
	out := bufio.NewWriterSize(w, logBuffer)
	opts.Idle = func() { _ = out.Flush() } // the next write has the error too

	for entry, err := range logs.Read(ctx, dir, opts) {
		if err != nil {
			_ = out.Flush() // the client gets the lines read so far, then the error
			return err
		}
		if entry.Stream == "stdout" && !o.Stdout || entry.Stream == "stderr" && !o.Stderr {
			continue
		}
		if err := f.write(out, entry); err != nil {
			return err
		}
	}
	return out.Flush()
}

// LastLines returns the last n lines of a container's output, without those before a time. Of a line that is stored in pieces, it
// returns the first. A log that cannot be read has no lines.
func (lg *Logs) LastLines(ctx context.Context, id string, since time.Time, n int) (lines []string) {
	goesOn := map[string]bool{} // by stream
	for entry, err := range logs.Read(ctx, lg.logDir(id), logs.Options{Since: since, Tail: n}) {
		if err != nil {
			break
		}
		if !goesOn[entry.Stream] {
			lines = append(lines, string(entry.Line))
		}
		goesOn[entry.Stream] = entry.Partial()
	}
	return lines
}

// AppendToLog adds a line to the error output of a stopped container, if this host stores its log.
func (lg *Logs) AppendToLog(id, line string) error {
	c, err := lg.containers.Find(id)
	if err != nil {
		return err
	}
	c.Op.Lock() // a start would open a second writer
	defer c.Op.Unlock()

	spec := c.Spec()
	log, err := container.NewLog(&spec)
	if err != nil || log.None || c.Removed() || c.Status().Active() {
		return err
	}
	writer, err := logs.NewWriter(lg.logDir(c.ID), logs.Limits{}, log.Attrs)
	if err != nil {
		return err
	}
	writer.Write(logs.Stderr, []byte(line+"\n"), time.Now())
	return writer.Close()
}

// logBuffer is the most that is written to a client at once, in bytes.
const logBuffer = 32 << 10

func logOptions(o api.LogsOptions) (opts logs.Options, err error) {
	if opts.Since, err = filters.Time(o.Since); err != nil {
		return opts, err
	}
	if opts.Until, err = filters.Time(o.Until); err != nil {
		return opts, err
	}

	opts.Tail = -1
	if o.Tail != "" && o.Tail != "all" {
		n, err := strconv.Atoi(o.Tail)
		if err != nil {
			return opts, apierror.Invalid("invalid tail %q: want a number of lines or all", o.Tail)
		}
		if n >= 0 {
			opts.Tail = n
		}
	}
	return opts, nil
}

// framer writes log entries in the Engine API's framing.
type framer struct {
	tty, stamps, details bool
	goesOn               map[string]bool   // by stream: the last entry was a partial line
	task                 map[string]string // details added to every entry; nil if the container is not a task's
}

// write writes one frame: stream number, three zeros, length, payload. Only the first piece of a long line gets time and
// details.
func (f *framer) write(w *bufio.Writer, entry logs.Entry) error {
	line := entry.Line
	if !f.goesOn[entry.Stream] {
		line = append(f.head(entry), line...)
	}

	if f.task == nil {
		f.goesOn[entry.Stream] = entry.Partial()
	}
	if f.tty {
		_, err := w.Write(line)
		return err
	}
	if len(line) > math.MaxInt32 {
		return fmt.Errorf("frame log line: %d bytes at %s are too many", len(line), entry.Time.Format(time.RFC3339))
	}

	header := [8]byte{1}
	if entry.Stream == logs.Stderr {
		header[0] = 2
	}

	binary.BigEndian.PutUint32(header[4:], uint32(len(line)))
	_, _ = w.Write(header[:]) // the next write has the error too
	_, err := w.Write(line)
	return err
}

func (f *framer) head(entry logs.Entry) []byte {
	var out []byte
	if f.stamps {
		out = append(entry.Time.UTC().AppendFormat(out, "2006-01-02T15:04:05.000000000Z07:00"), ' ')
	}
	if !f.details {
		return out
	}

	attrs := entry.Attrs
	if f.task != nil {
		attrs = maps.Clone(f.task)
		for k, v := range entry.Attrs {
			if _, ours := f.task[k]; !ours { // a container's own attributes must not override the task's
				attrs[k] = v
			}
		}
	}

	for i, k := range slices.Sorted(maps.Keys(attrs)) {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, url.QueryEscape(k)+"="+url.QueryEscape(attrs[k])...)
	}
	return append(out, ' ')
}

func (lg *Logs) logDir(id string) string { return filepath.Join(lg.containers.Dir(id), "log") }

// logPath returns the current log file, which docker shows only for the json-file driver.
func (lg *Logs) logPath(s *container.Spec) string {
	if s.HostConfig.LogConfig.Type != container.LogJSON {
		return ""
	}
	return logs.Path(lg.logDir(s.ID))
}
