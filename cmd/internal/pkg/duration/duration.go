// Package duration reads the intervals that users type: Go's durations, which may begin with a number of days.
package duration

import (
	"errors"
	"math"
	"strings"
	"time"
)

const hoursPerDay = 24

var errInvalid = errors.New("use a duration such as 15m, 12h or 1d")

// Parse is time.ParseDuration with days of 24 hours, as in 7d, 1.5d or 1d12h. The error does not repeat the text.
func Parse(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}

	days, rest, hasDays := strings.Cut(text, "d")
	isNumber := strings.Trim(days, "0123456789.") == ""
	if !hasDays || !isNumber {
		return 0, errInvalid
	}

	hourForEachDay, daysErr := time.ParseDuration(days + "h")
	remainder, restErr := time.ParseDuration("0s" + rest)
	if daysErr != nil || restErr != nil || hourForEachDay > (math.MaxInt64-remainder)/hoursPerDay {
		return 0, errInvalid
	}
	return hourForEachDay*hoursPerDay + remainder, nil
}

// Flag is a duration that implements pflag.Value with Parse.
type Flag time.Duration

// Set implements pflag.Value.
func (f *Flag) Set(text string) error {
	d, err := Parse(text)
	*f = Flag(d)
	return err
}

// Type implements pflag.Value.
func (*Flag) Type() string { return "duration" }

// String implements pflag.Value. Zero has no unit, so that the help does not show it as a default.
func (f *Flag) String() string {
	if *f == 0 {
		return "0"
	}
	return time.Duration(*f).String()
}
