package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems that keep a volume's data from coming back.
var (
	VolumeUnprotected = declare(Data, Problem{
		Code:        "volume-unprotected",
		Severity:    api.SeverityWarning,
		Headline:    "Volume {volume} has no usable copy on another host",
		Meaning:     "Its data would be lost with its host. It is only a note during the first copy after a deploy, move or restore.",
		Remedy:      "A copy starts by itself. If there is no other manager, add one, or name a worker in the schedule.",
		One:         "1 volume unprotected",
		Many:        "%d volumes unprotected",
		ExplainedBy: LostHostOrLeader,
	})
	MountUncopied = declare(Data, Problem{
		Code:     "mount-uncopied",
		Severity: api.SeverityWarning,
		Headline: "The mount {mount} cannot be copied",
		Remedy:   "Mount a named volume or the directory that has the data, add `:ro`, or write `x-copies: false`.",
		One:      "1 mount without copies",
		Many:     "%d mounts without copies",
	})
	NoRoomToRestore = declare(Data, Problem{
		Code:        "no-room-to-restore",
		Severity:    api.SeverityWarning,
		Headline:    "There is no room to restore volume {volume}",
		Remedy:      "Free as much space as the data takes, on the volume's host and on another manager.",
		ExplainedBy: LostHostOrLeader,
	})
	VolumeReverted = declare(Data, Problem{
		Code:     "volume-reverted",
		Severity: api.SeverityWarning,
		Headline: "Volume {volume} has gone back in time",
		Meaning:  "Its host has booted from an earlier snapshot of its disk. A copy has later data.",
		Remedy:   "Restore that copy, or take a copy by hand to go on with the present data.",
		One:      "1 volume gone back in time",
		Many:     "%d volumes gone back in time",
	})
	CopyPauseLong = declare(Data, Problem{
		Code:     "copy-pause-long",
		Severity: api.SeverityWarning,
		Headline: "Copies of volume {volume} are close to their longest pause",
		Meaning:  "The last copy took over two thirds of max-pause.",
		Remedy:   "Enable reflinks for the volume, or raise max-pause.",
	})
	CopyDamaged = declare(Data, Problem{
		Code:     "copy-damaged",
		Severity: api.SeverityWarning,
		Headline: "Copies of volume {volume} are damaged",
		Cure:     "minictl volume copies {volume}",
		Remedy:   "Check the disk of their host, and remove them.",
	})
	CopyExposed = declare(Data, Problem{
		Code:     "copy-exposed",
		Severity: api.SeverityWarning,
		Headline: "A worker keeps copies of volume {volume} against a service's constraints",
		Remedy:   "Remove the copies from that worker.",
	})
)
