package api

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The default and the limits of BackupPolicy.Every.
const (
	DefaultBackupInterval = 24 * time.Hour
	MinBackupInterval     = time.Minute
	MaxBackupInterval     = 366 * 24 * time.Hour
)

// MaxBackupCredentials bounds a repository's location, password, variables and options together, in bytes.
const MaxBackupCredentials = 64 << 10

// LabelBackupExclude on a service lists the targets of the mounts that backups leave out, with commas between them. A deploy sets it for
// x-copies: false.
const LabelBackupExclude = "io.minictl.backup.exclude"

// IsExcludedFromBackups reports whether a service's labels exclude its mount at target.
func IsExcludedFromBackups(labels map[string]string, target string) bool {
	return IsTemporary(labels) || slices.ContainsFunc(strings.Split(labels[LabelBackupExclude], ","), func(excluded string) bool {
		return path.Clean(strings.TrimSpace(excluded)) == path.Clean(target)
	})
}

// BackupPolicy says how often backups are taken, and which of them stay.
type BackupPolicy struct {
	Every time.Duration // 0 takes backups only on request
	Keep  BackupKeep
}

// DefaultBackupPolicy returns the policy of a user who chooses none.
func DefaultBackupPolicy() BackupPolicy {
	return BackupPolicy{Every: DefaultBackupInterval, Keep: BackupKeep{Last: 6, Daily: 7, Weekly: 4, Monthly: 12}}
}

// BackupKeep has the counts of restic's --keep options. A day, week or month without a backup does not count.
type BackupKeep struct {
	Last, Daily, Weekly, Monthly int
	All                          bool `json:",omitempty"` // nothing is ever removed, as an append-only repository requires
}

// BackupSpec sets up off-site backups. Without Repository it changes the present setting, whose other unset fields stay too.
type BackupSpec struct {
	Repository string            `json:",omitempty"` // as restic's --repo takes it
	Password   string            `json:",omitempty"`
	Env        map[string]string `json:",omitzero"`
	Options    []string          `json:",omitzero"` // restic's --option, as KEY=VALUE
	Policy     *BackupPolicy     `json:",omitempty"`
	// URLPassword replaces the password in the present repository's URL.
	URLPassword string `json:",omitempty"`
}

// UnknownSize is the size of a volume that its host could not measure.
const UnknownSize = -1

// BackupContents is what a backup would have now. Its sizes are in bytes, before deduplication and compression.
type BackupContents struct {
	Volumes    []BackupVolume
	Images     int
	ImagesSize int64
	Problems   []Finding `json:",omitempty"` // the bind mounts that need the user's choice
}

// BackupVolume is a volume, or a project's directory.
type BackupVolume struct {
	Name string // a directory's is its path
	Host string
	Size int64 // or UnknownSize
}

// BackupStatus is the setting without its credentials, and how the backups have gone.
type BackupStatus struct {
	Repository string // without a password
	Cluster    string // this cluster's name in the repository
	Host       string // the manager that is asked first
	BackupPolicy
	// Everything is always set: backups have all data and images of the services.
	Everything bool `json:",omitempty"`

	Last     *Backup   `json:",omitempty"` // the last one without a failure
	LeftOut  []string  `json:",omitempty"` // the data that the last backup lacks, each with the reason
	Next     time.Time `json:",omitzero"`
	Checked  time.Time `json:",omitzero"`  // when data was last read back
	Running  bool      `json:",omitempty"` // a backup, a check or a restore is under way
	Problems []Finding `json:",omitempty"`
}

// Backup is one finished backup in a repository.
type Backup struct {
	ID       string
	Time     time.Time
	Cluster  string
	Services int
	Volumes  []string
	Size     int64 // in bytes, before deduplication and compression
	// Partial is set if a volume or an image could not be read.
	Partial bool `json:",omitempty"`
	// Own is set if this cluster has taken the backup.
	Own bool `json:",omitempty"`
}

// BackupRemoveRequest asks to remove backups of any cluster.
type BackupRemoveRequest struct {
	IDs []string // in full
}

// BackupCheckRequest asks to read the repository back.
type BackupCheckRequest struct {
	Subset string `json:",omitempty"` // as restic's --read-data-subset takes it; by default all data is read
}

// BackupRestoreRequest asks to restore one volume, or without Volume everything.
type BackupRestoreRequest struct {
	// CopyRef's ID and At select the backup. From is the host that had the volume, if several had one of that name.
	CopyRef
	Cluster string `json:",omitempty"` // whose backup, if the repository has those of several clusters
	To      string `json:",omitempty"` // the host for Volume
	As      string `json:",omitempty"` // see VolumeRestoreRequest.As
	// Skip has the volumes and services to leave out, or "images".
	Skip []string `json:",omitempty"`
	// Hosts says which host takes the place of each lost one, by name. minictl chooses for the others.
	Hosts map[string]string `json:",omitempty"`
	// Rehearsal is for a trial while the real cluster runs on; see RehearsalLimits.
	Rehearsal bool `json:",omitempty"`
	// AllowOutside lets a rehearsal's containers connect to other machines.
	AllowOutside bool `json:",omitempty"`
}

// RehearsalLimits says how a rehearsal differs from the real cluster.
const RehearsalLimits = "It takes no backups, runs no scheduled jobs, sends no alerts, orders no certificates and mounts no file servers."

// These sentences say what a rehearsal's containers can reach.
const (
	OutsideIsBlocked  = "The outside is blocked: its containers cannot connect to other machines, on the internet or on your own network."
	OutsideIsAllowed  = "Its services run with the real secrets, and may send mail or reach other servers."
	HowToAllowOutside = "To allow the outside, remove the services, and run `minictl backup restore --rehearsal --allow-outside`."
)

// BackupRestorePlan is what a restore from a backup would do.
type BackupRestorePlan struct {
	Backup    Backup
	Notes     []string `json:",omitempty"`
	Rehearsal bool     `json:",omitempty"`
	// BlocksOutside is set for a rehearsal whose containers cannot connect to other machines.
	BlocksOutside bool `json:",omitempty"`

	// Volume is set for the restore of one volume, and the other fields for that of everything.
	Volume   *VolumeRestorePlan `json:",omitempty"`
	Hosts    map[string]string  `json:",omitempty"`
	Volumes  []VolumeCopy       `json:",omitempty"` // Host gets the volume
	Services []string           `json:",omitempty"`
	Objects  map[string]int     `json:",omitempty"` // how many secrets, images and so on, by noun
	Lost     []LostHost         `json:",omitempty"`
}

// LostHost is a host of the cluster that has taken a backup.
type LostHost struct {
	ID, Name string
	Login    string `json:",omitempty"` // its LabelSSH
}

// repositoryPassword goes on to the last @, because people leave slashes and @ in passwords unescaped.
var repositoryPassword = regexp.MustCompile(`://[^:/]*:(.+)@`)

// RedactRepository returns a repository's location as BackupStatus shows it, and the password that its URL has, if any.
func RedactRepository(location string) (redacted, password string) {
	at := repositoryPassword.FindStringSubmatchIndex(location)
	if at == nil {
		return location, ""
	}
	start, end := at[2], at[3]
	return location[:start] + "***" + location[end:], location[start:end]
}
