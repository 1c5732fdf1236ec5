// Package journald sends a container's output to systemd's journal, with the fields of docker's driver.
package journald

import (
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
)

// sendTimeout is how long a journal that takes nothing may hold a container's output up.
const sendTimeout = 5 * time.Second

var errStalled = errors.New("journald takes no messages")

// Writer sends lines to the journal, with fields that identify the container.
type Writer struct {
	fields map[string]string
	send   func(message string, priority journal.Priority, fields map[string]string) error
	late   <-chan error // the result of a send that has timed out
}

// Open returns a Writer, or an error if the host has no journal.
func Open(fields map[string]string) (*Writer, error) {
	if !journal.Enabled() {
		return nil, errors.New("journald is not enabled on this host")
	}
	return &Writer{fields: fields, send: journal.Send}, nil
}

// Send sends one line, or a piece of one. After a timeout it fails at once, until the journal has taken that line.
func (w *Writer) Send(at time.Time, fromStderr, partial bool, line []byte) error {
	// The channel has a buffer, and stays empty for as long as the send that timed out is still blocked.
	if w.late != nil && len(w.late) == 0 {
		return errStalled
	}

	fields := maps.Clone(w.fields)
	fields["SYSLOG_TIMESTAMP"] = at.Format(time.RFC3339Nano)
	if partial {
		fields["CONTAINER_PARTIAL_MESSAGE"] = "true"
	}

	priority := journal.PriInfo
	if fromStderr {
		priority = journal.PriErr
	}

	message, sent := strings.TrimSuffix(string(line), "\n"), make(chan error, 1)
	go func() { sent <- w.send(message, priority, fields) }() // the library has no deadline
	select {
	case err := <-sent:
		return err
	case <-time.After(sendTimeout):
		w.late = sent
		return errStalled
	}
}

// Close does nothing, because the journal socket is shared by the process.
func (*Writer) Close() error { return nil }
