package api

// DataUsage is the size of a part of the daemon's directory that Docker's /system/df has no row for.
type DataUsage struct {
	Type string // as minictl system df shows it
	Size int64  // bytes on disk
	// Volumes divides the size of the copies among their volumes, by name.
	Volumes map[string]int64 `json:",omitempty"`
}

// ReclaimedSpace is the response of POST /system/reclaim.
type ReclaimedSpace struct {
	Deleted string // in words; empty if the host has had nothing to give up
}
