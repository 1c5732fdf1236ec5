package problem

import "github.com/minictl/minictl/cmd/internal/api"

// VolumeSuperseded is a volume that a restore on another host has replaced.
var VolumeSuperseded = declare(Data, Problem{
	Code:     "volume-superseded",
	Severity: api.SeverityNote,
	Headline: "Volume {volume} has data from before a restore",
	Meaning:  "Its former host keeps what was written after the restored copy was taken.",
	Remedy:   "Save what you need with volume export --force on that host, and then remove the volume there.",
})
