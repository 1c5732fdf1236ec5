package overview

import (
	"context"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// readCopies returns the state of the volumes' copies. A volume's name and the text of a failure may be a worker's.
func (o *Overview) readCopies(ctx context.Context) (out []api.VolumeCopyStatus, err error) {
	if o.cfg.Copies == nil {
		return nil, nil
	}

	all, err := o.cfg.Copies(ctx)
	seen := map[[2]string]bool{}
	for _, s := range all {
		s.Volume, s.Failure = untrusted.Word(s.Volume), untrusted.Line(s.Failure)
		if place := [2]string{s.Volume, s.Host}; !seen[place] {
			out, seen[place] = append(out, s), true
		}
	}
	return out, err
}

// findCopyFaults finds the volumes whose data might not come back. Volumes of one name share their findings.
func findCopyFaults(v View, add func(api.Finding)) {
	var all []api.Finding
	for _, s := range v.Copies {
		all = slices.Concat(all, v.protectionFaults(s), storedCopyFaults(s))
	}

	seen := map[string]bool{}
	for _, isProblem := range []bool{true, false} { // a note must not hide a problem
		for _, f := range all {
			if f.IsProblem() == isProblem && !seen[f.Key()] {
				seen[f.Key()] = true
				add(f)
			}
		}
	}
}

// protectionFaults returns the main reason why a volume lacks a copy that could be restored, if there is one.
func (v View) protectionFaults(s api.VolumeCopyStatus) []api.Finding {
	cause, cure := s.ExplainRisk()
	f := api.Finding{Cause: cause, Cure: cure, DownHosts: v.downHostsOfCopy(s)}

	switch {
	case s.HasDefaultSchedule() && (s.RiskExpected || v.isHostDown(s.Host)): // the user has nothing to do, or the host's problem says what
		return nil
	case s.Failure != "" || s.Late || s.Risk == api.RiskLate:
		return []api.Finding{v.lateCopyFault(s)}
	case s.Risk == "", s.Risk == api.RiskSameHost && len(v.Hosts) == 1: // the notes on backups say what helps a single server
		return nil
	case s.Risk == api.RiskNoRoom:
		return []api.Finding{problem.NoRoomToRestore.New(s.Volume, f)}
	case s.RiskExpected:
		f.Severity = api.SeverityNote
	}
	return []api.Finding{problem.VolumeUnprotected.New(s.Volume, f)}
}

func (v View) lateCopyFault(s api.VolumeCopyStatus) api.Finding {
	cause := fmt.Sprintf("The copy of volume %s is late.", s.Volume)
	if s.Failure != "" {
		cause = fmt.Sprintf("Copying volume %s has failed%s", s.Volume, because(s.Failure))
	}

	newest := " It has no copy."
	if s.Newest != nil {
		newest = fmt.Sprintf(" Its newest copy, on %s, is from %s.", s.Newest.Host, s.Newest.Age(v.At))
	}

	f := api.Finding{Cause: cause + newest, DownHosts: v.downHostsOfCopy(s)}
	if s.Host == "" || v.isHostDown(s.Host) {
		f.Cause, f.Cure = f.Cause+" No host that is up has the volume.", "minictl volume copies "+s.Volume
	}
	if s.HasDefaultSchedule() && len(f.DownHosts) == 0 {
		f.Advice = api.HowToDecideCopies
	}
	return problem.CopyLate.New(s.Volume, f)
}

func (v View) isHostDown(name string) bool {
	return slices.ContainsFunc(v.Hosts, func(h Host) bool { return h.Name == name && !h.Up() })
}

// storedCopyFaults returns what the existing copies of a volume show to be wrong.
func storedCopyFaults(s api.VolumeCopyStatus) (all []api.Finding) {
	if s.RevertedFrom != "" {
		all = append(all, problem.VolumeReverted.New(s.Volume, api.Finding{
			Cause: fmt.Sprintf("Volume %s on %s has gone back in time, and the copy %.12s has later data. "+
				"Restore that, or go on with the present data by running minictl volume copy %[1]s.", s.Volume, s.Host, s.RevertedFrom),
			Cure: api.VolumeCopy{Volume: s.Volume, ID: s.RevertedFrom}.RestoreCommand(),
		}))
	}
	if cause, cure := s.ExplainLongPause(); cause != "" {
		all = append(all, problem.CopyPauseLong.New(s.Volume, api.Finding{Cause: cause, Cure: cure}))
	}
	if s.DamagedCount > 0 && s.Risk != api.RiskDamaged {
		all = append(all, problem.CopyDamaged.New(s.Volume, api.Finding{
			Cause: fmt.Sprintf("Volume %s has damaged copies: %d of %d. Check their host's disk, and remove them.",
				s.Volume, s.DamagedCount, s.Count),
		}))
	}
	for _, host := range s.ExposedOn {
		all = append(all, problem.CopyExposed.New(s.Volume, api.Finding{
			Cause: fmt.Sprintf("The worker %s keeps copies of volume %s, although a service's constraints exclude it.", host, s.Volume),
			Cure:  fmt.Sprintf("minictl volume copies rm %s --from %s", s.Volume, untrusted.Word(host)),
		}))
	}
	return all
}
