package apierror

import (
	"fmt"
	"strings"
)

// WithNote appends a clause to an error. An error of several lines may end with a command, so the clause then gets its own line.
func WithNote(err error, note string) error {
	if strings.Contains(err.Error(), "\n") {
		return fmt.Errorf("%w\n(%s)", err, note)
	}
	return fmt.Errorf("%w; %s", err, note)
}

// WithoutAdvice returns an error as one line. It drops the sentence that introduces a command, and all that follows.
func WithoutAdvice(err error) string {
	line, _, hasMoreLines := strings.Cut(Sentence(err), "\n")
	if end := strings.LastIndex(line, ". "); hasMoreLines && end >= 0 && strings.HasSuffix(line, ":") {
		line = line[:end]
	}
	return strings.TrimRight(line, ".:")
}
