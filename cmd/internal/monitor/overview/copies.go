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

// findCopyFaults finds the volumes whose schedule of copies is not kept.
func findCopyFaults(v View, add func(api.Finding)) {
	seen := map[string]bool{}
	for _, s := range v.Copies {
		if s.Trouble() == "" || seen[s.Volume] {
			continue
		}
		seen[s.Volume] = true

		cause := fmt.Sprintf("The copy of volume %s is late.", s.Volume)
		if s.Failure != "" {
			cause = fmt.Sprintf("Copying volume %s has failed%s", s.Volume, because(s.Failure))
		}

		newest := " It has no copy."
		if s.Newest != nil {
			newest = fmt.Sprintf(" Its newest copy, on %s, is from %s.", s.Newest.Host, s.Newest.Age(v.At))
		}

		f := api.Finding{Cause: cause + newest, DownHosts: v.downHostsOfCopy(s)}
		if s.Host == "" || slices.ContainsFunc(v.Hosts, func(h Host) bool { return h.Name == s.Host && !h.Up() }) {
			f.Cause, f.Cure = f.Cause+" No host that is up has the volume.", "minictl volume copies "+s.Volume
		}
		add(problem.CopyLate.New(s.Volume, f))
	}
}
