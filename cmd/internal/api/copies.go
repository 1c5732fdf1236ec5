package api

import (
	"cmp"
	"time"
)

// In the API and the commands, a copy is a dated snapshot of a volume, stored on one of the cluster's hosts.

// Defaults of CopyOptions.
const (
	DefaultCopiesKept = 8
	DefaultMaxPause   = 10 * time.Second
)

// Upper limits of CopyOptions.
const (
	MaxCopiesKept = 1000
	LongestPause  = 10 * time.Minute
)

// Data that a service writes is copied every DefaultCopyInterval, unless the user has decided otherwise. RareCopyInterval applies while the
// last copy has exceeded LongPause or LargeData.
const (
	DefaultCopyInterval = time.Hour
	RareCopyInterval    = 24 * time.Hour
	LongPause           = time.Second
	LargeData           = 50 << 30
)

// MinCopyInterval is the shortest CopySchedule.Every.
const MinCopyInterval = 10 * time.Second

// CopyOptions say how a volume is copied. An unset field comes from the volume's schedule, or is the default.
type CopyOptions struct {
	To       string        `json:",omitempty"` // the host that keeps the copies; by default minictl chooses one
	Keep     int           `json:",omitempty"` // 0 keeps DefaultCopiesKept, and hourly and daily copies
	MaxPause time.Duration `json:",omitempty"` // how long the containers that write to the volume may be paused
}

// KeepsFewerCopies reports whether a CopyOptions.Keep may delete a copy that the earlier value would have kept.
func KeepsFewerCopies(keep, earlier int) bool {
	losesDailyCopies := earlier == 0 && keep != 0
	return losesDailyCopies || cmp.Or(keep, DefaultCopiesKept) < earlier
}

// VolumeCopyRequest asks for a copy of a volume, and of the other volumes of the containers that write to it.
type VolumeCopyRequest struct {
	Volume string
	From   string `json:",omitempty"` // needed only if several hosts qualify
	CopyOptions
	// Every also sets the volume's schedule.
	Every time.Duration `json:",omitempty"`
}

// CopySchedule has a volume copied regularly, wherever it is. The volume need not exist yet.
type CopySchedule struct {
	Volume string
	Every  time.Duration // 0 ends the schedule
	CopyOptions
	Stack string `json:",omitempty"` // the stack whose file declares the schedule
	// Default is set in a status if nobody has set the schedule. It applies because a service writes to the volume.
	Default bool `json:",omitempty"`
}

// ScheduleChange sets a volume's schedule, or ends it.
type ScheduleChange struct {
	CopySchedule
	Replaces bool `json:",omitempty"` // the volume has one already
}

// VolumeCopy is the state of a volume at one instant.
type VolumeCopy struct {
	ID       string // the same for the volumes that were copied together
	Volume   string
	With     []string `json:",omitempty"` // the other volumes that were copied together with this one
	Time     time.Time
	Source   string // the host that had the volume
	Host     string // the host that keeps the copy
	Size     int64  // of the copy's files, in bytes
	Added    int64  // the part of Size that is not shared with the previous copy
	Replaced bool   `json:",omitempty"` // the copy holds data that a restore replaced, and stays until it is removed

	Reason CopyReason    `json:",omitempty"` // empty if an earlier release has taken or stored the copy
	Pause  time.Duration `json:",omitempty"` // for how long the writers were paused
	// NeedsReflinks names the volume of this copy, if any, whose reflinks would have saved much of the pause.
	NeedsReflinks string `json:",omitempty"`
	// Damaged has the first few files that are known to be damaged in this volume's copy. It is "." if the list of files is.
	Damaged []string `json:",omitempty"`
	// LastBefore is set in a list of copies, on the last one before the data was lost. That copy stays.
	LastBefore DataLoss `json:",omitempty"`
}

// CopyReason says why a copy was taken, which decides how long it stays.
type CopyReason string

// The reasons for a copy.
const (
	CopyRoutine CopyReason = "routine" // by a schedule, or by a command that says how many to keep
	CopyDefault CopyReason = "default" // by a default schedule
	CopyManual  CopyReason = "manual"  // by any other command
	CopyRelease CopyReason = "release" // before a deploy that may change the data
	CopyRestore CopyReason = "restore" // of the data that a restore replaces
	CopyBackup  CopyReason = "backup"  // for an off-site backup, of a volume without a schedule
	CopyProject CopyReason = "project" // likewise, of a directory that services mount by its path
	// CopyLeftover is the volume that a move, or with Replaced a restore, has left on its former host.
	CopyLeftover CopyReason = "leftover"
)

// DataLoss is an event after which a volume lacks what it had. It completes the words "the last copy before the volume".
type DataLoss string

// The kinds of DataLoss.
const (
	WentBack     DataLoss = "went back in time"
	StartedEmpty DataLoss = "started empty"
)

// VolumeCopyList is all copies of a volume, the newest first.
type VolumeCopyList struct {
	Copies []VolumeCopy
	Silent []string `json:",omitempty"` // hosts that keep copies, and did not answer
}

// VolumeCopyStatus sums up the copies of a named volume.
type VolumeCopyStatus struct {
	Volume   string
	Host     string        // the host that has the volume; empty if only copies or a schedule are left
	Newest   *VolumeCopy   `json:",omitempty"`
	Count    int           // the number of copies on all hosts
	Schedule *CopySchedule `json:",omitempty"`
	Late     bool          `json:",omitempty"` // a scheduled copy is overdue
	Failure  string        `json:",omitempty"` // the error of the last scheduled attempt
	// DefaultCount is how many of the copies a default schedule has taken.
	DefaultCount int `json:",omitempty"`

	// Risk is empty if a volume with a schedule has a whole, recent copy on another host, and there is room to restore that.
	// Without a schedule, it is set only if default copies lack another manager.
	Risk CopyRisk `json:",omitempty"`
	// RiskExpected is set if the Risk needs no action. Either the first copy after a deploy, move or restore is under way, or the
	// copies are meant to be on the volume's own host.
	RiskExpected bool `json:",omitempty"`
	// RevertedFrom is the ID of the last copy before the volume went back in time without a restore.
	RevertedFrom string   `json:",omitempty"`
	DamagedCount int      `json:",omitempty"` // how many of the copies are known to be damaged
	KeptOn       []string `json:",omitempty"` // all hosts with copies
	// ExposedOn are the workers that keep copies although a service's constraints exclude them, as after a demotion.
	ExposedOn []string `json:",omitempty"`
	// ReliesOn is the host without which a volume with a schedule would have no whole, recent copy on another host than its own.
	ReliesOn string `json:",omitempty"`
	// Substitute is the manager that could keep the copies in place of ReliesOn, if there is one.
	Substitute string `json:",omitempty"`
}

// CopyRisk is a reason why a volume's data may not come back after a loss.
type CopyRisk string

// The values of CopyRisk.
const (
	RiskNoCopy   CopyRisk = "no copy"
	RiskSameHost CopyRisk = "same host"
	RiskHostDown CopyRisk = "host down" // the host that keeps the copy
	RiskOutdated CopyRisk = "outdated"  // the copy is of data that has been replaced since
	RiskDamaged  CopyRisk = "damaged"
	RiskLate     CopyRisk = "late"
	RiskNoRoom   CopyRisk = "no room to restore"
)

// CopyRef selects copies of a volume. An operation that needs a single copy takes the newest selected one.
type CopyRef struct {
	Volume string
	From   string    `json:",omitempty"` // the host that keeps the copy
	At     time.Time `json:",omitzero"`  // taken no later than this second
	ID     string    `json:",omitempty"` // or a prefix
	// Only restores or exports this volume without the others that were copied together with it.
	Only bool `json:",omitempty"`
	// SkipDamaged exports a damaged copy without its damaged files.
	SkipDamaged bool `json:",omitempty"`
}

// NamesOne reports whether the user has chosen a copy, by its ID or its time.
func (r CopyRef) NamesOne() bool { return r.ID != "" || !r.At.IsZero() }

// VolumeRestoreRequest asks to restore a volume from a copy.
type VolumeRestoreRequest struct {
	CopyRef
	To string `json:",omitempty"` // by default the volume's host if that is up, or else the copy's
	// As is the name of a new volume that gets the data of Volume alone. Volume and its replicas stay as they are.
	As string `json:",omitempty"`
	// With has the other volumes that the user has agreed to, if the copy is chosen by its ID.
	With []string `json:",omitzero"`
	// LostID is that of a volume on a lost host. It selects the newest whole copy of that very volume on a host that is up.
	LostID string `json:",omitempty"`
	// Detach ends the request before the replicas have started.
	Detach bool `json:",omitempty"`
}

// VolumeRestorePlan is what a restore would do.
type VolumeRestorePlan struct {
	Copy     VolumeCopy
	To       string
	As       string        `json:",omitempty"` // as in the request. A daemon that leaves it out would replace the volume
	Lost     time.Duration // the age of the copy
	Replicas []string      `json:",omitempty"` // the replicas that will start on the restored data
	// Home is the host with the present data, if any. If Home equals To, the present data is kept as a copy.
	// Otherwise the data stays on Home, marked as superseded.
	Home string `json:",omitempty"`
	// Alternative is the last copy before the volume lost its data, if the user has not chosen a copy and may mean that one.
	Alternative *VolumeCopy `json:",omitempty"`
	// HomeDown is set if Home does not answer, so that its containers cannot be stopped.
	HomeDown bool `json:",omitempty"`
	// Notes say on which disks the data will be, where that may surprise.
	Notes []string `json:",omitempty"`
}

// PowerOffDetection is how long a host that was switched off can pass for one that only lacks its daemon.
const PowerOffDetection = 15 * time.Second
