// Package cron reads schedules such as "0 3 * * *", and tells when one is due. It is pure: the caller has the clock, and stores the
// Timer.
package cron

import (
	"errors"
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // any manager may lead, also one without zone files

	gocron "github.com/netresearch/go-cron"

	"github.com/minictl/minictl/cmd/internal/pkg/duration"
)

const (
	// syntax is that of crontab(5), where a day matches either of the two fields for it.
	syntax = gocron.Minute | gocron.Hour | gocron.Dom | gocron.Month | gocron.Dow | gocron.Descriptor |
		gocron.DowOrDom | gocron.StepWildcard | gocron.LenientSteps
	// searchYears covers the longest wait for February 29 on a given weekday.
	searchYears = 40
	everyHour   = 1<<24 - 1
)

// Schedule is a series of times: those of a calendar, or one after each interval.
type Schedule struct {
	text     string
	calendar *gocron.SpecSchedule
	every    time.Duration
}

// Parse reads five fields, a word such as @daily, or @every and a duration. Times are in UTC unless CRON_TZ=ZONE comes first.
func Parse(text string) (Schedule, error) {
	s, err := parse(text)
	if err != nil {
		return s, fmt.Errorf(`invalid schedule %q: %w; use one such as "0 3 * * *", "@daily" or "@every 15m"`, text, err)
	}
	return s, nil
}

// DaysToHours rewrites "@every 1d" as "@every 24h", and leaves any other text as it is. Clients apply it to what users type,
// because the library knows no days.
func DaysToHours(text string) string {
	words := strings.Fields(text)
	last := len(words) - 1
	if last < 1 || words[last-1] != "@every" || !strings.Contains(words[last], "d") {
		return text
	}

	every, err := duration.Parse(words[last])
	if err != nil {
		return text
	}
	words[last] = strings.Replace(every.String(), "h0m0s", "h", 1)
	return strings.Join(words, " ")
}

func parse(text string) (Schedule, error) {
	s := Schedule{text: text}
	parsed, err := gocron.MustNewParser(syntax).WithMaxSearchYears(searchYears).Parse(strings.Join(strings.Fields(text), " "))
	if err != nil {
		return s, err
	}

	switch v := parsed.(type) {
	case gocron.ConstantDelaySchedule:
		s.every = v.Delay
		return s, nil
	case *gocron.SpecSchedule:
		s.calendar = v
	default:
		return s, errors.New("that word is not supported")
	}

	switch zone := s.calendar.Location; {
	case zone.String() == "localtime", zone == time.Local && strings.Contains(text, "="):
		return s, errors.New("hosts may differ in their own time zone")
	case zone == time.Local:
		s.calendar.Location = time.UTC
	}

	if s.after(time.Unix(0, 0)).IsZero() {
		return s, errors.New("that time never comes")
	}
	return s, nil
}

// Zone returns the schedule's time zone.
func (s Schedule) Zone() *time.Location {
	if s.calendar == nil {
		return time.UTC
	}
	return s.calendar.Location
}

// after returns the calendar's first time after t.
func (s Schedule) after(t time.Time) time.Time {
	for t = s.calendar.Next(t); s.repeats(t); {
		t = s.calendar.Next(t)
	}
	return t.UTC()
}

// latest returns the calendar's last time that is not after t, a whole second.
func (s Schedule) latest(t time.Time) time.Time {
	for t = s.calendar.Prev(t.Add(time.Second)); s.repeats(t); {
		t = s.calendar.Prev(t)
	}
	return t.UTC()
}

// repeats reports whether the zone's clocks show t for the second time, because daylight saving has ended. As in cron, only a
// schedule for all hours goes on through that one.
func (s Schedule) repeats(t time.Time) bool {
	t = t.In(s.Zone())
	change, _ := t.ZoneBounds()
	_, before := change.Add(-time.Second).Zone()
	_, now := t.Zone()

	return s.calendar.Hour&everyHour != everyHour && !change.IsZero() && t.Sub(change) < time.Duration(before-now)*time.Second
}
