package apierror

import (
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// Sentence returns the text of err without errdefs class suffixes such as ": invalid argument". The status already
// conveys the class, and tools compare docker's texts exactly.
func Sentence(err error) string {
	text := withoutClasses(err)
	if class := errdefs.Resolve(err); isClass(class) {
		text = withoutWord(text, class.Error())
	}
	return text
}

// withoutClasses strips class names by walking the error tree, not by matching text. "open x: permission denied" keeps
// its suffix, which comes from the kernel.
func withoutClasses(err error) string {
	text := err.Error()
	for _, cause := range slices.Backward(causes(err)) { // backward, so that consecutive suffixes come off one by one
		whole := cause.Error()
		if isClass(cause) {
			text = withoutWord(text, whole)
		} else if short := withoutClasses(cause); short != whole {
			text = strings.Replace(text, whole, short, 1)
		}
	}
	return text
}

func causes(err error) []error {
	switch e := err.(type) { //nolint:errorlint // unwrap one level only
	case interface{ Unwrap() error }:
		if cause := e.Unwrap(); cause != nil {
			return []error{cause}
		}
	case interface{ Unwrap() []error }:
		return e.Unwrap()
	}
	return nil
}

// isClass reports whether err is an errdefs class itself. Context errors do not count: their text is informative.
func isClass(err error) bool {
	//nolint:errorlint // an error that only wraps a class must not match
	return errdefs.Resolve(err) == err && err != context.Canceled && err != context.DeadlineExceeded
}

// withoutWord removes the suffix ": word". Other occurrences stay, since they may come from runc.
func withoutWord(text, word string) string {
	if short, ok := strings.CutSuffix(text, ": "+word); ok && short != "" {
		return short
	}
	return text
}
