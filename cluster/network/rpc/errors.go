package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/sanitize"
)

// maxText bounds an error's text that another host sends.
const maxText = 4096

// ErrStarting answers a request that needs more of the daemon than has started.
var ErrStarting = fmt.Errorf("this host's daemon is starting: %w", errdefs.ErrUnavailable)

var errUnknown = fmt.Errorf("that host does not know the call: %w", errdefs.ErrNotImplemented)

// Error is an error returned by another host. errors.Is matches its class.
type Error struct {
	Class   string `json:"class"`
	Message string `json:"message"`
	// Starting marks ErrStarting. Its class is "unavailable".
	Starting bool `json:"starting,omitempty"`
}

// Is lets errors.Is match ErrStarting.
func (e *Error) Is(target error) bool { return e.Starting && target == ErrStarting }

// Error implements error. It removes control characters, which could manipulate an operator's terminal.
func (e *Error) Error() string { return sanitize.Text(e.Message) }

// Unwrap returns the error's class, or errdefs.ErrUnknown for any other.
func (e *Error) Unwrap() error {
	for _, c := range classes {
		if c.name == e.Class {
			return c.err
		}
	}
	return errdefs.ErrUnknown
}

// classes maps the error classes to their names on the wire, most specific first.
var classes = []struct {
	name string
	err  error
}{
	{"conflict", errdefs.ErrConflict},
	{"already-exists", errdefs.ErrAlreadyExists},
	{"not-found", errdefs.ErrNotFound},
	{"permission-denied", errdefs.ErrPermissionDenied},
	{"unauthenticated", errdefs.ErrUnauthenticated},
	{"failed-precondition", errdefs.ErrFailedPrecondition},
	{"invalid-argument", errdefs.ErrInvalidArgument},
	{"resource-exhausted", errdefs.ErrResourceExhausted},
	{"unavailable", errdefs.ErrUnavailable},
	{"deadline-exceeded", context.DeadlineExceeded},
	{"canceled", context.Canceled},
	{"not-implemented", errdefs.ErrNotImplemented},
	{"data-loss", errdefs.ErrDataLoss},
}

// encodeError returns err in its wire form, with at most limit bytes of its text.
func encodeError(err error, limit int) []byte {
	e := Error{Class: "unknown", Message: err.Error(), Starting: errors.Is(err, ErrStarting)}
	e.Message = e.Message[:min(len(e.Message), limit)]
	for _, c := range classes {
		if errors.Is(err, c.err) {
			e.Class = c.name
			break
		}
	}

	b, _ := json.Marshal(e) // strings and a bool cannot fail to encode
	return b
}

// decodeError returns the error in a response body. It never returns nil.
func decodeError(b []byte, status int) error {
	var e Error
	if err := json.Unmarshal(b, &e); err != nil || e.Message == "" {
		return fmt.Errorf("status %d and no readable error: %w", status, errdefs.ErrUnknown)
	}
	if len(e.Message) > maxText {
		e.Message = e.Message[:maxText]
	}
	return &e
}
