package overview

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// largeLogShare is the part of a disk, a 100th, from which a log is worth naming.
const largeLogShare = 100

func isNearlyFull(d Capacity) bool { return d.Free < littleDisk && d.Free < d.Size/littleShare }

// largestLog measures the logs only if the disk is nearly full.
func (t *Reporter) largestLog(ctx context.Context, disk Capacity) api.LogUsage {
	if t.Logs == nil || !isNearlyFull(disk) {
		return api.LogUsage{}
	}
	if logs := t.Logs(ctx); len(logs) > 0 {
		return logs[0]
	}
	return api.LogUsage{}
}

// fullDisk returns the finding for a host whose disk is nearly full.
func fullDisk(h Host) api.Finding {
	disk, log := h.Report.Disk, h.Report.LargestLog
	f := api.Finding{
		Hosts: []string{h.Name}, On: h.Name,
		Cause: fmt.Sprintf("The disk of %s is nearly full: %s of %s are free.", h.Name, bytes(disk.Free), bytes(disk.Size)),
	}
	if disk.Free < noDisk {
		f.Severity = api.SeverityError
	}

	if size := uint64(max(log.Size, 0)); size > disk.Size/largeLogShare {
		f.Headline = fmt.Sprintf("The disk of %s is nearly full, and the log of %s takes %s", h.Name, log.Container, bytes(size))
		f.Cause += fmt.Sprintf(" The largest log, of %s, takes %s.", log.Container, bytes(size))
		f.Advice, f.Cure = shrinkLog(log)
	}
	return problem.DiskFull.New(h.Name, f)
}

// shrinkLog says how to get a log's space back. The command looks the path up, so that none is taken from a worker.
func shrinkLog(log api.LogUsage) (advice, cure string) {
	switch {
	case log.PathSize > log.Size/2:
		return "The command empties that log. The logging option max-size keeps it small.",
			fmt.Sprintf(`truncate -s 0 "$(minictl container inspect -f '{{.LogPath}}' %s)"`, problem.Argument(log.Container))
	case !log.Active:
		return "The command removes all stopped containers, with their logs.", "minictl container prune"
	}
	return "Lower its logging options max-size and max-file.", "minictl system df -v"
}
