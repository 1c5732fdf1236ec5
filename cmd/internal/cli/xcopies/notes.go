package xcopies

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// NotesOnEmpty names the copies that are left of the volumes which a deploy creates empty.
func NotesOnEmpty(all []api.VolumeCopyStatus, empty []string, now time.Time) (notes []string) {
	for _, s := range all {
		if s.Host == "" && s.Newest != nil && slices.Contains(empty, s.Volume) {
			notes = append(notes, fmt.Sprintf("volume %s starts empty, but %s has a copy of its earlier data from %s. To bring that back:\n  %s",
				s.Volume, s.Newest.Host, s.Newest.Age(now), s.Newest.RestoreCommand()))
		}
	}
	return notes
}

// WarnOfRisks ends a command that has changed volumes. It says which of them could not be brought back, unless that is expected.
func WarnOfRisks(ctx context.Context, d Status, w io.Writer, volumes []string) {
	if len(volumes) == 0 {
		return
	}

	all, _ := d.VolumeCopyStatus(ctx) // the command has succeeded all the same
	for _, s := range all {
		if s.Risk != "" && !s.RiskExpected && slices.Contains(volumes, s.Volume) {
			cause, cure := s.ExplainRisk()
			fmt.Fprintf(w, "Warning: %s\n  %s\n", cause, cure)
		}
	}
}

// WarnOfDeparture names the copies that have left the cluster with a host. before is the status from before that.
func WarnOfDeparture(w io.Writer, before []api.VolumeCopyStatus, host string) {
	for _, s := range keptOn(before, host) {
		fmt.Fprintf(w, "Warning: the cluster can no longer restore the copies of volume %s on %s. %s\n", s.Volume, host, whatRemains(s, host))
	}
}

// WarnOfDemotion names the copies that a former manager can still read. before is the status from before the demotion.
func WarnOfDemotion(w io.Writer, before []api.VolumeCopyStatus, host string) {
	for _, s := range keptOn(before, host) {
		if s.Schedule != nil && s.Schedule.To == host {
			fmt.Fprintf(w, "Warning: %s can still read its copies of volume %s, whose schedule names it.\n", host, s.Volume)
			continue
		}
		if s.ReliesOn == host && s.Host != "" {
			fmt.Fprintf(w, "Warning: the copies of volume %s on %s no longer count. %s\n", s.Volume, host, whatRemains(s, host))
		}
		fmt.Fprintf(w, "Warning: %s can still read its copies of volume %s. Once another host has one, remove them:\n"+
			"  minictl volume copies rm %[2]s --from %[1]s\n", host, untrusted.Word(s.Volume))
	}
}

// keptOn returns the other hosts' volumes of which a host keeps copies, one for each name.
func keptOn(all []api.VolumeCopyStatus, host string) []api.VolumeCopyStatus {
	kept := slices.DeleteFunc(slices.Clone(all), func(s api.VolumeCopyStatus) bool { return s.Host == host || !slices.Contains(s.KeptOn, host) })
	return slices.CompactFunc(kept, func(a, b api.VolumeCopyStatus) bool { return a.Volume == b.Volume })
}

// whatRemains says whether a volume's data can come back without a host's copies.
func whatRemains(s api.VolumeCopyStatus, host string) string {
	switch {
	case s.ReliesOn == host && s.HasAutomaticSubstitute():
		return "The volume is unprotected until " + s.Substitute + " has a new copy, which starts now."
	case s.ReliesOn == host && s.Host != "":
		return "The volume is unprotected until you name another host for its copies:\n  " + s.ReplacementCommand()
	case len(s.KeptOn) > 1:
		return "To list the others:\n  minictl volume copies " + untrusted.Word(s.Volume)
	case s.Host == "":
		return "Nothing else is left of that volume: join the host again to get them back."
	}
	return "It has no others. To take one:\n  minictl volume copy " + untrusted.Word(s.Volume)
}

// NoteOnPaths names bind mounts that have no copies: single files, or directories before their first copy.
func NoteOnPaths(paths []string) string {
	const maxNamed = 10
	names := strings.Join(untrusted.First(paths, maxNamed), ", ")
	if len(paths) > maxNamed {
		names += fmt.Sprintf(", and %d more", len(paths)-maxNamed)
	}
	return fmt.Sprintf("Bind mounts without copies: %s.", untrusted.Flat(names))
}
