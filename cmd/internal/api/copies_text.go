package api

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api/advice"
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

// HasDefaultSchedule reports whether the volume is copied only because a service writes to it.
func (s VolumeCopyStatus) HasDefaultSchedule() bool { return s.Schedule != nil && s.Schedule.Default }

// HowToDecideCopies is the advice for data that its default schedule cannot copy.
const HowToDecideCopies = "These copies are the default. To decide yourself, give the volume or the mount x-copies in the compose file: " +
	"a schedule such as {every: 24h, max-pause: 1m}, or false."

// Trouble says in a word or two what is wrong with the volume's copies, or returns "".
func (s VolumeCopyStatus) Trouble() string {
	switch {
	case s.Failure != "":
		return "failed"
	case s.Late:
		return "late"
	case s.Risk != "" && !s.RiskExpected:
		return string(s.Risk)
	case s.RevertedFrom != "":
		return "reverted"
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
	case s.Trouble() != "" && s.Trouble() != string(RiskNoCopy):
		text += " (" + s.Trouble() + ")"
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

// ExplainRisk puts Risk into sentences, and returns the command that helps. The command is empty if the risk is expected.
func (s VolumeCopyStatus) ExplainRisk() (cause, cure string) {
	cure = "minictl volume copy " + s.Volume
	newest := cmp.Or(s.Newest, &VolumeCopy{})

	switch s.Risk {
	case RiskSameHost:
		cause = fmt.Sprintf("Volume %s has no recent copy on another host than its own, %s.", s.Volume, s.Host)
		if !s.RiskExpected {
			schedule := cmp.Or(s.Schedule, &CopySchedule{Every: DefaultCopyInterval})
			cause += " Add a manager, or name a worker" + schedule.inFile("host") + "."
			cure += " HOST --every " + schedule.Interval()
		}
	case RiskHostDown:
		cause = fmt.Sprintf("The copies of volume %s are on %s, which is down.", s.Volume, newest.Host)
	case RiskOutdated:
		cause = fmt.Sprintf("Volume %s has not been copied since its data was replaced.", s.Volume)
	case RiskDamaged:
		cause = fmt.Sprintf("The newest copy of volume %s, on %s, is damaged.", s.Volume, newest.Host)
	case RiskLate:
		cause = fmt.Sprintf("The copy of volume %s is late.", s.Volume)
	case RiskNoRoom:
		cause = fmt.Sprintf("There is no room to restore volume %s. That takes as much free space as the data has, "+
			"both on %s and on a host that could replace it.", s.Volume, s.Host)
		cure = advice.OnHost(s.Host, "minictl system df")
	default:
		cause = fmt.Sprintf("Volume %s has no copy.", s.Volume)
	}

	if s.RiskExpected {
		return cause, ""
	}
	return cause, cure
}

// ExplainLongPause is like ExplainRisk for a pause that has taken most of its limit. Otherwise it returns empty strings.
func (s VolumeCopyStatus) ExplainLongPause() (cause, cure string) {
	if s.Schedule == nil || s.Newest == nil {
		return "", ""
	}
	limit := cmp.Or(s.Schedule.MaxPause, DefaultMaxPause)
	if s.Newest.Pause < limit*2/3 {
		return "", ""
	}

	cause = fmt.Sprintf("The last copy of volume %s paused its writers for %s, and copies fail at %s. ",
		s.Volume, s.Newest.Pause.Round(time.Millisecond), limit)
	// The name may come from a worker, and ends up in a command.
	if name := s.Newest.NeedsReflinks; isVolumeName(name) {
		return cause + "Reflinks spare it the reading of large files. Enabling them restarts the replicas once.", EnableReflinksCommand(name)
	}

	cause += fmt.Sprintf("%s. Otherwise allow a longer pause%s.", BindReflinksAdvice, s.Schedule.inFile("max-pause"))
	longer := min(3*max(limit, s.Newest.Pause.Round(time.Second)), LongestPause)
	return cause, fmt.Sprintf("minictl volume copy %s --every %s --max-pause %s", s.Volume, s.Schedule.Interval(), longer)
}

// inFile reminds the user that the next deploy undoes a change by command.
func (s CopySchedule) inFile(key string) string {
	if s.Stack == "" {
		return ""
	}
	return fmt.Sprintf(" (also as %s in the x-copies of %s)", key, s.Stack)
}

// ReplacementCommand returns the command after which the volume no longer relies on the host in ReliesOn.
func (s VolumeCopyStatus) ReplacementCommand() string {
	name, host := s.Volume, cmp.Or(s.Substitute, "HOST")
	switch {
	case s.Host == "":
		return fmt.Sprintf("minictl volume restore %s --to %s", name, host)
	case s.Schedule != nil && !s.HasAutomaticSubstitute():
		return fmt.Sprintf("minictl volume copy %s %s --every %s", name, host, s.Schedule.Interval())
	}
	return fmt.Sprintf("minictl volume copy %s %s", name, host)
}

// HasAutomaticSubstitute reports whether the schedule turns to Substitute by itself, once the host in ReliesOn is gone.
func (s VolumeCopyStatus) HasAutomaticSubstitute() bool {
	return s.Host != "" && s.Substitute != "" && s.Schedule != nil && s.Schedule.To != s.ReliesOn
}
