package object

import (
	"cmp"
	"context"
	"net/url"
	"path"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/volume"
)

// KeySchedule, followed by a volume's name, holds its Schedule.
const KeySchedule = "copy-schedule/"

// KeyDefaultSchedule begins the key of each default schedule. The leader derives these from the services, and stores how they have gone.
const KeyDefaultSchedule = "copy-default/"

// DefaultScheduleKey returns the key of the default schedule of one host's volume.
func DefaultScheduleKey(nodeID, name string) string { return KeyDefaultSchedule + nodeID + "/" + name }

// KeyCopyGap, followed by a node's ID, a slash and a path, holds a CopyGap.
const KeyCopyGap = "copy-gap/"

// CopyGap is the source of a bind mount that has a service's data, and cannot get default copies.
type CopyGap struct {
	Node   string `json:"node"`
	Path   string `json:"path"`
	Reason string `json:"reason"`

	Rev store.Revision `json:"-"` // of the key
}

// Key returns the gap's key in the store.
func (g *CopyGap) Key() string { return KeyCopyGap + g.Node + "/" + url.PathEscape(g.Path) }

// CopyGaps returns the gaps that the leader has found. Some may have just ended.
func CopyGaps(ctx context.Context, s store.Store, fresh bool) ([]*CopyGap, error) {
	return list(ctx, s, KeyCopyGap, fresh, func(v *CopyGap, p store.Pair) { v.Rev = p.Rev })
}

// Schedule makes the leader take snapshots of a volume regularly. Several hosts can have a volume of that name. The schedule applies to
// each one that a replica is bound to, and to the one for which a user has set it.
type Schedule struct {
	api.CopySchedule
	// Lineage identifies the volume for which a user has set the schedule, through its moves and restores.
	Lineage string `json:"lineage,omitempty"`
	// Node is the ID of the host that had that volume. The schedule goes on if the volume is removed and created again there.
	Node string `json:"node,omitempty"`
	// BackupHost is the ID of the host named by To, which stores the snapshots. If it is empty, the leader chooses a host.
	BackupHost string `json:"keeper,omitempty"`
	// Local is set if the user chose the volume's own host as BackupHost.
	Local   bool      `json:"local,omitempty"`
	Since   time.Time `json:"since"`             // when the schedule was set
	Failure string    `json:"failure,omitempty"` // the error of the last attempt
	// Copied identifies the host and the instance that were last copied to another host. It tells a volume that has lost its
	// snapshots from one that waits for its first.
	Copied string `json:"copied,omitempty"`

	Rev store.Revision `json:"-"` // of the key
}

// Key returns the schedule's key in the store.
func (s *Schedule) Key() string {
	if s.Default {
		return DefaultScheduleKey(s.Node, s.Volume)
	}
	return KeySchedule + s.Volume
}

// ValidateSchedule checks a schedule that a client has sent.
func ValidateSchedule(s api.CopySchedule) error {
	switch {
	case s.Default:
		return apierror.Invalid("a default schedule cannot be set: end the volume's own instead")
	case s.Every != 0 && s.Every < api.MinCopyInterval:
		return apierror.Invalid("cannot copy a volume every %s: the shortest interval is %s", s.Every, api.MinCopyInterval)
	case s.Keep < 0 || s.Keep > api.MaxCopiesKept:
		return apierror.Invalid("cannot keep %d copies: want 1 to %d", s.Keep, api.MaxCopiesKept)
	case s.MaxPause < 0 || s.MaxPause > api.LongestPause:
		return apierror.Invalid("invalid longest pause %s: want at most %s", s.MaxPause, api.LongestPause)
	}
	return volume.CheckName(s.Volume)
}

// Schedules returns the schedules that users have set.
func Schedules(ctx context.Context, s store.Store, fresh bool) ([]*Schedule, error) {
	return list(ctx, s, KeySchedule, fresh, func(v *Schedule, p store.Pair) { v.Rev = p.Rev })
}

// DefaultSchedules returns the stored default schedules. Some may have just ended.
func DefaultSchedules(ctx context.Context, s store.Store, fresh bool) ([]*Schedule, error) {
	return list(ctx, s, KeyDefaultSchedule, fresh, func(v *Schedule, p store.Pair) { v.Rev = p.Rev })
}

// DirectoryVolume returns the name of the volume through which the source of one of the service's bind mounts is copied.
func (s *Service) DirectoryVolume(source string) string {
	return api.DirectoryVolumeName(cmp.Or(s.Spec.Labels[api.LabelStack], s.Spec.Name), path.Clean(source))
}

// Snapshot describes a volume's data as it was at one instant, which some host stores. Commands and the API call it a copy.
type Snapshot struct {
	api.VolumeCopy
	// InstanceID is the ID of the live volume of which the snapshot was taken.
	InstanceID string `json:"data"`
	// Count is how many snapshots this one stands for. A host's Storage lists only the newest of each volume.
	Count int `json:"count,omitempty"`
	// DefaultCount is like Count, for the snapshots of default schedules.
	DefaultCount int `json:"defaultCount,omitempty"`
	// Number orders the snapshots of a volume on all hosts, whatever the clocks say.
	Number int `json:"number,omitempty"`
	// History says which snapshots this one descends from.
	History volume.History `json:"history,omitzero"`
	// Digest is equal for the snapshots on one host whose volumes have the same contents. It is empty if unknown.
	Digest string `json:"digest,omitempty"`
	// TotalSize is the Size of all volumes in the snapshot. It is 0 if unknown.
	TotalSize int64 `json:"total,omitempty"`
	// Incomplete is set if any volume in the snapshot is damaged. DamagedCount is like Count, for snapshots with Damaged files.
	Incomplete   bool `json:"incomplete,omitempty"`
	DamagedCount int  `json:"damagedCount,omitempty"`
	// HasBind is set if the snapshot has the directory of a bind mount, which may be on any disk.
	HasBind bool `json:"hasBind,omitempty"`
	// Nested names the anonymous volumes with data that were mounted inside this one.
	Nested []string `json:"nested,omitempty"`
}

// RestoredSize returns the bytes that a restore of the snapshot writes, as far as they are known.
func (s Snapshot) RestoredSize() int64 { return max(s.TotalSize, s.Size) }
