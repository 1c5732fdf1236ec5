package filters

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
)

// Until parses the until filter: a time, or a duration before now.
func Until(s string) (time.Time, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return time.Now().Add(-d), nil
	}
	return Time(s)
}

// Time parses an API timestamp: Unix seconds with optional nanoseconds, or RFC 3339 and docker's shortened forms of it.
// The default zone is local. "" and "0" yield the zero time.
func Time(s string) (time.Time, error) {
	if s == "" || s == "0" {
		return time.Time{}, nil
	}

	for _, layout := range []string{
		time.RFC3339Nano, "2006-01-02T15:04Z07:00", "2006-01-02T15Z07:00", "2006-01-02Z07:00",
		"2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02T15", time.DateOnly,
	} {
		if t, err := time.ParseInLocation(layout, s, time.Local); err == nil {
			return t, nil
		}
	}

	sec, frac, _ := strings.Cut(s, ".")
	n, err := strconv.ParseInt(sec, 10, 64)
	if err != nil || n > math.MaxInt32*1000 || n < -math.MaxInt32*1000 {
		return time.Time{}, fmt.Errorf("invalid time %q: want Unix seconds or RFC 3339: %w", s, errdefs.ErrInvalidArgument)
	}

	var nano int64
	if frac != "" {
		if nano, err = strconv.ParseInt((frac + "000000000")[:9], 10, 64); err != nil || nano < 0 {
			return time.Time{}, fmt.Errorf("invalid time %q: want Unix seconds or RFC 3339: %w", s, errdefs.ErrInvalidArgument)
		}
	}
	return time.Unix(n, nano), nil
}

// Span is a time between two others; a zero end is open.
type Span struct{ After, Before time.Time }

// Contains reports whether t lies in the span, its ends excluded.
func (s Span) Contains(t time.Time) bool {
	return (s.After.IsZero() || t.After(s.After)) && (s.Before.IsZero() || t.Before(s.Before))
}

// StartAt narrows the span to the times after t.
func (s *Span) StartAt(t time.Time) {
	if t.After(s.After) {
		s.After = t
	}
}

// EndAt narrows the span to the times before t.
func (s *Span) EndAt(t time.Time) {
	if s.Before.IsZero() || t.Before(s.Before) {
		s.Before = t
	}
}
