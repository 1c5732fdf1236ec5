package input

import (
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// IsTrue parses a boolean parameter as docker does: "", 0, no, false and none are false, and anything else is true.
func IsTrue(text string) bool {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "", "0", "no", "false", "none":
		return false
	default:
		return true
	}
}

// CheckTime validates the value of the parameter key. It accepts "", RFC 3339, and Unix seconds with an optional fraction.
func CheckTime(key, text string) error {
	if text == "" || isUnixTime(text) {
		return nil
	}
	if _, err := time.Parse(time.RFC3339Nano, text); err != nil {
		return apierror.Invalid("invalid value %s for %q: must be Unix seconds or RFC 3339", Quote(text), key)
	}
	return nil
}

func isUnixTime(text string) bool {
	seconds, fraction, _ := strings.Cut(text, ".")
	_, secondsErr := strconv.ParseInt(seconds, 10, 64)
	_, fractionErr := strconv.ParseUint("0"+fraction, 10, 64)
	return secondsErr == nil && fractionErr == nil
}
