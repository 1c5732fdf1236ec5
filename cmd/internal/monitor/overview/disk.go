package overview

import (
	"context"
	"fmt"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/runtime/diskspace"
)

// largeLogShare is the part of a disk, a 100th, from which a log is worth naming.
const largeLogShare = 100

// With less than this free, a disk that is nearly full is an error.
const (
	noDisk   = 512 << 20
	noInodes = 1000
)

// A flush of slowFlush is worth a note. From verySlowFlush on, elections begin to need several rounds.
const (
	slowFlush     = 200 * time.Millisecond
	verySlowFlush = time.Second
)

// DiskHealth is what a host knows of its data root's disk.
type DiskHealth struct {
	diskspace.Usage
	Threshold int           `json:"threshold"`           // the daemon's --disk-threshold
	FlushTime time.Duration `json:"flushTime,omitempty"` // of raft's log; 0 if unknown
	Reclaimed string        `json:"reclaimed,omitempty"` // what the host has lately deleted for lack of space
}

// UsableDisk is Disk without the reserved blocks, so that its used share is the one that df prints.
func (f *Report) UsableDisk() Capacity {
	usage := f.DiskHealth
	return Capacity{Free: usage.FreeBytes, Size: usage.UsedBytes + usage.FreeBytes}
}

func findDiskFaults(h Host, add func(api.Finding)) {
	disk := h.Report.DiskHealth
	switch {
	case disk.LacksInodes(disk.Threshold) && (disk.FreeInodes < noInodes || !disk.LacksBytes(disk.Threshold)):
		add(fewInodes(h.Name, disk.Usage))
	case disk.LacksBytes(disk.Threshold):
		add(fullDisk(h))
	}

	if disk.FlushTime >= slowFlush {
		add(slowDisk(h.Name, disk.FlushTime))
	}
	if disk.Reclaimed != "" {
		add(problem.SpaceReclaimed.New(h.Name, api.Finding{
			Hosts: []string{h.Name}, On: h.Name,
			Cause: fmt.Sprintf("%s was short of disk space, and has deleted %s.", h.Name, disk.Reclaimed),
		}))
	}
}

func fewInodes(host string, disk diskspace.Usage) api.Finding {
	f := api.Finding{
		Hosts: []string{host}, On: host,
		Headline: fmt.Sprintf("The disk of %s is running out of inodes", host),
		Cause:    fmt.Sprintf("The disk of %s is running out of inodes: it holds %d files, and has room for %d more.", host, disk.UsedInodes, disk.FreeInodes),
		Advice:   "The command lists the directories with the most files.",
		Cure:     `du --inodes -xS "$(minictl info -f '{{.DockerRootDir}}')" | sort -n | tail`,
	}
	if disk.FreeInodes < noInodes {
		f.Severity = api.SeverityError
	}
	return problem.DiskFull.New(host, f)
}

func slowDisk(host string, flush time.Duration) api.Finding {
	f := api.Finding{
		Hosts: []string{host},
		Cause: fmt.Sprintf("The disk of %s is slow: a flush takes %s, which delays deploys and elections.", host, flush.Round(100*time.Millisecond)),
	}
	if flush < verySlowFlush {
		f.Severity = api.SeverityNote
	} else {
		f.Advice = problem.DiskSlow.Remedy
	}
	return problem.DiskSlow.New(host, f)
}

// largestLog measures the logs only if the disk is nearly full.
func (t *Reporter) largestLog(ctx context.Context, disk DiskHealth) api.LogUsage {
	if t.Logs == nil || !disk.LacksBytes(disk.Threshold) {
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
