package problem

import "github.com/minictl/minictl/cmd/internal/api"

// VolumeSuperseded is a volume that a restore on another host has replaced.
var VolumeSuperseded = declare(Data, Problem{
	Code:     "volume-superseded",
	Severity: api.SeverityNote,
	Headline: "Volume {volume} has data from before a restore",
	Meaning:  "Its former host keeps what was written after the restored copy was taken.",
	Remedy:   "That data is listed as a copy. Restore it with --as to save what you need, and then remove it.",
	Cure:     "minictl volume copies {volume}",
})
