package overview

import (
	"cmp"
	"fmt"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/runtime/diskspace"
)

// largeUserShare is the part of a disk, a 100th, from which a DiskUser is worth naming.
const largeUserShare = 100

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

// fullDisk returns the finding for a host whose disk is nearly full.
func fullDisk(h Host) api.Finding {
	disk, users := h.Report.Disk, h.Report.DiskUsers
	f := api.Finding{
		Hosts: []string{h.Name}, On: h.Name,
		Cause: fmt.Sprintf("The disk of %s is nearly full: %s of %s are free.", h.Name, bytes(disk.Free), bytes(disk.Size)),
	}
	if disk.Free < noDisk {
		f.Severity = api.SeverityError
	}

	name := func(subject string, size uint64) {
		f.Headline = cmp.Or(f.Headline, fmt.Sprintf("The disk of %s is nearly full, with %s in %s", h.Name, bytes(size), subject))
		f.Cause += fmt.Sprintf(" It has %s in %s.", bytes(size), subject)
	}
	if users.Unknown > max(users.Largest.Size, 0) {
		name("the system, the build cache and other files", uint64(max(users.Unknown, 0)))
	}
	if size := uint64(max(users.Largest.Size, 0)); size > disk.Size/largeUserShare {
		var subject string
		subject, f.Advice, f.Cure = describeDiskUser(users.Largest)
		name(subject, size)
	}
	return problem.DiskFull.New(h.Name, f)
}

// describeDiskUser returns the words for a user of a disk, and how to get its space back. An empty cure means the problem's own.
func describeDiskUser(user DiskUser) (subject, advice, cure string) {
	const listSizes = "minictl system df -v"
	switch user.Kind {
	case DiskUserLog:
		advice, cure = shrinkLog(user.Name, user.Log)
		return "the log of " + user.Name, advice, cure
	case DiskUserContainer:
		return "the files of container " + user.Name, "They are outside its volumes, and go when it is recreated.", listSizes
	case DiskUserVolume:
		return "volume " + user.Name, "Delete files in it, or give it another host with minictl volume move.", listSizes
	case DiskUserCopies:
		return "the copies of volume " + user.Name, "Keep fewer copies, or keep them on another host.",
			"minictl volume copies " + problem.Argument(user.Name)
	case DiskUserDirectory:
		return "the mounted directory " + user.Name, "Delete files in it, or give it a disk of its own.", ""
	case DiskUserImages:
		return "images", "minictl image prune -a removes the unused ones.", listSizes
	}
	return "other data", "", ""
}

// shrinkLog says how to get a log's space back. The command looks the path up, so that none is taken from a worker.
func shrinkLog(container string, log api.LogUsage) (advice, cure string) {
	switch {
	case log.PathSize > log.Size/2:
		return "The command empties that log. The logging option max-size keeps it small.",
			fmt.Sprintf(`truncate -s 0 "$(minictl container inspect -f '{{.LogPath}}' %s)"`, problem.Argument(container))
	case !log.Active:
		return "The command removes all stopped containers, with their logs.", "minictl container prune"
	}
	return "Lower its logging options max-size and max-file.", "minictl system df -v"
}
