// Package journald sends a container's output to systemd's journal, with the fields of docker's driver.
package journald

import (
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
)

// Writer sends lines to the journal, with fields that identify the container.
type Writer struct {
	fields map[string]string
	send   func(message string, priority journal.Priority, fields map[string]string) error
}

// Open returns a Writer, or an error if the host has no journal.
func Open(fields map[string]string) (*Writer, error) {
	if !journal.Enabled() {
		return nil, errors.New("journald is not enabled on this host")
	}
	return &Writer{fields: fields, send: journal.Send}, nil
}

// Send sends one line, or a piece of one.
func (w *Writer) Send(at time.Time, fromStderr, partial bool, line []byte) error {
	fields := maps.Clone(w.fields)
	fields["SYSLOG_TIMESTAMP"] = at.Format(time.RFC3339Nano)
	if partial {
		fields["CONTAINER_PARTIAL_MESSAGE"] = "true"
	}

	priority := journal.PriInfo
	if fromStderr {
		priority = journal.PriErr
	}
	return w.send(strings.TrimSuffix(string(line), "\n"), priority, fields)
}

// Close does nothing, because the journal socket is shared by the process.
func (*Writer) Close() error { return nil }
