package history

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// The guarantees. Each violation wraps the one that it breaks.
var (
	ErrData      = errors.New("wrong data")
	ErrWriters   = errors.New("two writers")
	ErrVersion   = errors.New("wrong version")
	ErrDown      = errors.New("not running as asked")
	ErrStatus    = errors.New("untrue status")
	ErrDestroyed = errors.New("destroyed unasked")
)

func violation(guarantee error, at time.Duration, format string, a ...any) error {
	return fmt.Errorf("%w: at %.1f s: %s", guarantee, at.Seconds(), fmt.Sprintf(format, a...))
}

// Check returns the first violation of each rule. A host may overstate a service in lag reports in a row. That is a
// count and not a time, so that a machine which stalls breaks no rule.
func (h *History) Check(lag int) error {
	errs := []error{h.oneDatabase(), h.rowsKept(), h.oneWriter(), h.versionsDeployed(), h.statusTrue(lag)}
	for _, c := range h.Checkpoints {
		errs = append(errs, c.Check())
	}
	return errors.Join(errs...)
}

// oneDatabase checks that all answers came from the same data.
func (h *History) oneDatabase() error {
	var first int64
	for _, a := range h.Answers {
		if first == 0 {
			first = a.Data
		}
		if a.Data != 0 && a.Data != first {
			return violation(ErrData, a.Ended, "%s answers via %s from database %d instead of %d", a.Service, a.Via, a.Data, first)
		}
	}
	return nil
}

// rowsKept checks the rows of every read of the database, and of every exported copy.
func (h *History) rowsKept() error {
	for _, c := range h.Checkpoints {
		if err := h.checkRows("the database", "", c.Rows, c.At, c.At); err != nil {
			return err
		}
		for volume, rows := range c.Volumes {
			if err := h.checkRows("volume "+volume, volume, rows, c.At, c.At); err != nil {
				return err
			}
		}
	}
	for _, e := range h.Exports {
		if err := h.checkRows("an exported copy", e.Volume, e.Rows, e.Copied, e.At); err != nil {
			return err
		}
	}
	return nil
}

// checkRows checks that a read has the rows that were acknowledged before asOf, but for those that a restore gave up.
func (h *History) checkRows(source, volume string, rows []int64, asOf, readAt time.Duration) error {
	if rows == nil || readAt < h.Judged {
		return nil
	}

	var lost []Answer
	for _, a := range h.Answers {
		_, found := slices.BinarySearch(rows, a.Row)
		if !found && a.Row != 0 && a.Volume == volume && a.Ended < asOf && !h.givenUp(a, readAt) {
			lost = append(lost, a)
		}
	}
	if len(lost) > 0 {
		return violation(ErrData, readAt, "%s lacks %d acknowledged rows, the first from %.1f s", source, len(lost), lost[0].Ended.Seconds())
	}

	for _, r := range h.Restores {
		if _, found := slices.BinarySearch(rows, r.Undone); found && r.Ended <= asOf && !h.takenBack(r, readAt) {
			return violation(ErrData, readAt, "%s has row %d, despite the restore at %.1f s", source, r.Undone, r.Ended.Seconds())
		}
	}
	return nil
}

// givenUp reports whether a restore before the given time may have undone an answer.
func (h *History) givenUp(a Answer, by time.Duration) bool {
	return slices.ContainsFunc(h.Restores, func(r Restore) bool {
		return r.Volume == a.Volume && r.Ended <= by && r.Copied <= a.Ended && a.Began <= r.Ended
	})
}

// takenBack reports whether a later restore, before the given time, has gone to a copy from before the end of a restore.
func (h *History) takenBack(first Restore, by time.Duration) bool {
	return slices.ContainsFunc(h.Restores, func(r Restore) bool {
		return r.Volume == first.Volume && first.Ended < r.Ended && r.Ended <= by && r.Copied <= first.Ended
	})
}

func (h *History) oneWriter() error {
	for _, c := range h.Censuses {
		if all := ReplicasOf(c.Replicas, h.Writer); len(all) > 1 {
			return violation(ErrWriters, c.Ended, "%v", all)
		}
	}
	return nil
}

// versionsDeployed checks that no version answered or ran before it was deployed, or after it was replaced.
func (h *History) versionsDeployed() error {
	for _, a := range h.Answers {
		if a.Ended < h.Judged {
			continue
		}
		if want := h.versions(a.Service, a.Began, a.Ended); !slices.Contains(want, a.Version) {
			return violation(ErrVersion, a.Ended, "%s answers via %s with version %d, want one of %v", a.Service, a.Via, a.Version, want)
		}
	}

	for _, c := range h.Censuses {
		if c.Ended < h.Judged {
			continue
		}
		for _, r := range c.Replicas {
			if want := h.versions(r.Service, c.Began, c.Ended); !slices.Contains(want, r.Version) {
				return violation(ErrVersion, c.Ended, "%s runs on %s in version %d, want one of %v", r.Service, r.Host, r.Version, want)
			}
		}
	}
	return nil
}

// versions returns those that may run between two times: that of the last checkpoint, and those deployed since.
func (h *History) versions(service string, from, to time.Duration) (out []int) {
	var since time.Duration
	for _, c := range slices.Backward(h.Checkpoints) {
		if i := slices.IndexFunc(c.Goals, func(g Goal) bool { return g.Service == service }); i >= 0 && c.At < from {
			out, since = []int{c.Goals[i].Version}, c.At
			break
		}
	}

	for _, d := range h.Deploys {
		if d.Service == service && since <= d.At && d.At <= to {
			out = append(out, d.Version)
		}
	}
	return out
}

// statusTrue checks that no host goes on counting replicas that do not run, or that its own clients do not reach.
func (h *History) statusTrue(lag int) error {
	type stream struct{ host, source, service string }
	claims := map[stream][]Report{}
	for _, r := range h.Reports {
		s := stream{r.Host, r.Source, r.Service}
		if claims[s] = append(claims[s], r); len(claims[s]) <= lag {
			continue
		}

		since, least := claims[s][0].At, r.Running
		for _, c := range claims[s] {
			least = min(least, c.Running)
		}
		claims[s] = claims[s][1:]
		if r.At < h.Judged {
			continue
		}

		if truth := h.refute(r, least, since); truth != "" {
			return violation(ErrStatus, r.At, "%s of %s has counted %d of %s since %.1f s, but %s",
				r.Source, r.Host, least, r.Service, since.Seconds(), truth)
		}
	}
	return nil
}

// refute says why n replicas cannot have served at any time between since and the report. It returns "" if they can.
func (h *History) refute(r Report, n int, since time.Duration) string {
	censuses := between(h.Censuses, since, r.At, func(c Census) time.Duration { return c.Ended })
	if len(censuses) > 0 && !slices.ContainsFunc(censuses, func(c Census) bool { return len(ReplicasOf(c.Replicas, r.Service)) >= n }) {
		return "fewer ran"
	}

	answers := between(h.Answers, since, r.At, func(a Answer) time.Duration { return a.Ended })
	if n > 0 && !answered(answers, r.Service, r.Host) {
		return "none answered there"
	}
	return ""
}

// between returns the part of a sorted list from one time to another.
func between[T any](list []T, from, to time.Duration, at func(T) time.Duration) []T {
	index := func(t time.Duration) int {
		i, _ := slices.BinarySearchFunc(list, t, func(e T, t time.Duration) int { return cmp.Compare(at(e), t) })
		return i
	}
	return list[index(from):index(to+1)]
}

// ReplicasOf returns the replicas of one service.
func ReplicasOf(all []Replica, service string) []Replica {
	return slices.DeleteFunc(slices.Clone(all), func(r Replica) bool { return r.Service != service })
}

func answered(all []Answer, service, via string) bool {
	return slices.ContainsFunc(all, func(a Answer) bool { return a.Service == service && a.Via == via })
}
