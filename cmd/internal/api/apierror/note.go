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
