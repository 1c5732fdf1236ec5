package api

import (
	"fmt"
	"strings"
	"time"

	"github.com/docker/go-units"
)

// NoCopy is shown in place of the newest copy, or dated snapshot, of a volume that has none.
const NoCopy = "none"

// Age says how old the copy is: "12 minutes ago".
func (c VolumeCopy) Age(now time.Time) string {
	return strings.ToLower(units.HumanDuration(now.Sub(c.Time))) + " ago"
}

// CopyStatusOf returns the status of a host's volume. If the host no longer has the volume, CopyStatusOf returns the
// status of the copies that are left.
func CopyStatusOf(all []VolumeCopyStatus, volume, host string) (found VolumeCopyStatus) {
	for _, s := range all {
		switch {
		case s.Volume != volume:
		case s.Host == host:
			return s
		case s.Host == "":
			found = s
		}
	}
	return found
}

// Wanted reports whether somebody has asked for copies of the volume.
func (s VolumeCopyStatus) Wanted() bool { return s.Newest != nil || s.Schedule != nil }

// Trouble returns "failed" or "late" if the volume's schedule is not kept, or else "".
func (s VolumeCopyStatus) Trouble() string {
	switch {
	case s.Failure != "":
		return "failed"
	case s.Late:
		return "late"
	}
	return ""
}

// Summary describes the newest copy: "12 minutes ago on host3", "none", or "2 hours ago on host3 (late)".
func (s VolumeCopyStatus) Summary(now time.Time) string {
	text := NoCopy
	if s.Newest != nil {
		text = s.Newest.Age(now) + " on " + s.Newest.Host
	}

	switch {
	case s.Failure != "":
		text += " (last attempt failed)"
	case s.Late:
		text += " (late)"
	}
	return text
}

// Interval returns Every as people write it: 15m rather than 15m0s.
func (s CopySchedule) Interval() string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(s.Every.String())
}

// RestoreCommand returns the command that restores this very copy.
func (c VolumeCopy) RestoreCommand() string {
	return fmt.Sprintf("minictl volume restore %s --at %.12s", c.Volume, c.ID)
}
