package router

import (
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// MaxErrorText limits an error message, in bytes. It may quote arbitrarily long client input.
const MaxErrorText = 4 << 10

// ErrorText returns the text of err for the client.
func ErrorText(err error) string {
	text := apierror.Sentence(err)
	if len(text) > MaxErrorText {
		return strings.ToValidUTF8(text[:MaxErrorText], "") + "…"
	}
	return text
}

// LocateTimeout limits the search for a missing object on the other hosts, because some clients routinely ask for objects
// that do not exist.
const LocateTimeout = time.Second

// WithOtherHosts adds to a "not found" error the other hosts that have the object.
func WithOtherHosts(err error, hosts []string) error {
	if len(hosts) == 0 {
		return err
	}

	detail := apierror.DetailOf(err)
	detail.Hosts = hosts
	// Appending is safe, because Docker's clients match only the beginning of the text.
	return apierror.With(apierror.New(err, "%s (it is on %s)", ErrorText(err), strings.Join(hosts, " and ")), detail)
}
