// Package apierror creates errors that have docker's exact text and an errdefs class, which determines the HTTP status.
package apierror

import (
	"fmt"

	"github.com/containerd/errdefs"
)

// classifiedError is an error whose class does not appear in its text, because clients match on the text.
type classifiedError struct {
	text  string
	class error
}

// Error returns the text alone.
func (e *classifiedError) Error() string { return e.text }

// Unwrap returns the class.
func (e *classifiedError) Unwrap() error { return e.class }

// New returns an error with the class of another error, usually one of errdefs' own.
func New(class error, format string, a ...any) error {
	return &classifiedError{fmt.Sprintf(format, a...), class}
}

// NotFound returns an error of the class [errdefs.ErrNotFound].
func NotFound(format string, a ...any) error { return New(errdefs.ErrNotFound, format, a...) }

// Invalid returns an error of the class [errdefs.ErrInvalidArgument].
func Invalid(format string, a ...any) error { return New(errdefs.ErrInvalidArgument, format, a...) }

// Conflict returns an error of the class [errdefs.ErrConflict].
func Conflict(format string, a ...any) error { return New(errdefs.ErrConflict, format, a...) }

// Forbidden returns an error of the class [errdefs.ErrPermissionDenied].
func Forbidden(format string, a ...any) error { return New(errdefs.ErrPermissionDenied, format, a...) }

// Unsupported returns an error of the class [errdefs.ErrNotImplemented].
func Unsupported(format string, a ...any) error { return New(errdefs.ErrNotImplemented, format, a...) }

// Unavailable returns an error of the class [errdefs.ErrUnavailable].
func Unavailable(format string, a ...any) error { return New(errdefs.ErrUnavailable, format, a...) }
