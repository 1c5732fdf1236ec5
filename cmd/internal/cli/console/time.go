package console

import (
	"fmt"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/pkg/duration"
)

// timeLayouts are those of docker's --since. Without a zone, a time is local.
var timeLayouts = []string{
	time.RFC3339Nano, "2006-01-02T15:04Z07:00", "2006-01-02T15Z07:00", "2006-01-02Z07:00",
	"2006-01-02T15:04:05.999999999", "2006-01-02T15:04", "2006-01-02T15", time.DateOnly,
}

// ParseTime reads a date, Unix seconds, or how long before now. It returns the zero time for "".
func ParseTime(flag, text string, now time.Time) (time.Time, error) {
	if text == "" || text == "0" {
		return time.Time{}, nil
	}
	if ago, err := duration.Parse(text); err == nil {
		return now.Add(-ago), nil
	}
	if sinceEpoch, err := time.ParseDuration(text + "s"); err == nil && strings.Trim(text, "0123456789.") == "" {
		return time.Unix(0, 0).Add(sinceEpoch), nil
	}

	for _, layout := range timeLayouts {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("invalid %s %q: use a time such as 2013-01-02T13:23:37Z, or a duration such as 42m", flag, text)
}
