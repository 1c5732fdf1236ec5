package snapshot

import (
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// The source is the host that has the volume, and the target is the host on which a snapshot is restored.

const (
	// callPrefix begins the names of all rpc calls of this package.
	callPrefix = "volume-copy/"
	// maxResponse bounds a response, or one message of a stream, in bytes.
	maxResponse = 4 << 20
)

// Single requests from the coordinator, the manager that runs the command or the schedule.
var (
	// callList asks a host for its volumes, and for its snapshots of the named volume.
	callList = idempotentManagerCall[string, object.Storage]("has")
	// callRemove tells a host to delete snapshots.
	callRemove = idempotentManagerCall[removeRequest, struct{}]("remove")
	// callYield tells a host which further snapshots may yield to disk space.
	callYield = idempotentManagerCall[yieldRequest, struct{}]("yield")
	// callSupersede tells a host to retire a volume that a restore elsewhere has replaced.
	callSupersede = idempotentManagerCall[supersedeRequest, struct{}]("supersede")
	// callCheckContainers fails if standalone containers run on the named volumes.
	callCheckContainers = idempotentManagerCall[[]string, struct{}]("users")
	// callAddDirectory tells a host to create the volume for a directory that services write to.
	callAddDirectory = idempotentManagerCall[addDirectoryRequest, addDirectoryResult]("add-directory")
	// callFindGaps asks a host for the sources with data that the volume for a directory cannot have. The result has the reasons.
	callFindGaps = idempotentManagerCall[addDirectoryRequest, map[string]string]("find-gaps")
	// callMeasure asks a host for the size of a volume or a directory.
	callMeasure = idempotentManagerCall[measureRequest, measureResult]("measure")
	// callSwap tells the target of a restore to put the fetched volumes into service.
	callSwap = rpc.Call[stepRequest, struct{}]{Name: callPrefix + "swap", Callers: rpc.Managers, MaxResponse: maxResponse}
	// streamArchive reads one volume of a snapshot as a tar archive.
	streamArchive = rpc.Stream[stepRequest]{Name: callPrefix + "archive", Callers: rpc.Managers, Bulk: true}
)

// Orders from the coordinator. An order gives a host a role for as long as its stream, which carries one message on each line, is open.
var (
	streamOffer   = rpc.Stream[offerOrder]{Name: callPrefix + "offer", Callers: rpc.Managers}
	streamStore   = rpc.Stream[storeOrder]{Name: callPrefix + "keep", Callers: rpc.Managers}
	streamShare   = rpc.Stream[shareOrder]{Name: callPrefix + "lend", Callers: rpc.Managers}
	streamRestore = rpc.Stream[restoreOrder]{Name: callPrefix + "restore", Callers: rpc.Managers}
	// streamConvertLeftovers goes only to a host that has reported volume.Instance.Leftover.
	streamConvertLeftovers = rpc.Stream[leftoverOrder]{Name: callPrefix + "leftovers", Callers: rpc.Managers}
)

// Calls between the two hosts that exchange data. Each is served only to the peer that an order names.
var (
	// callSize asks the source for the disk space that the offered volumes take, in bytes.
	callSize = rpc.Call[stepRequest, int64]{Name: callPrefix + "size", Callers: rpc.Members, MaxResponse: maxResponse}
	// streamIndex asks the backup host which blocks of a volume it has already.
	streamIndex = rpc.Stream[stepRequest]{Name: callPrefix + "index", Callers: rpc.Members, Bulk: true}
	// streamPass asks the source for a volume's changed blocks.
	streamPass = rpc.Stream[stepRequest]{Name: callPrefix + "pass", Callers: rpc.Members, Bulk: true}
	// callCapture tells the source to freeze the containers and to save the last changes.
	callCapture = rpc.Call[captureRequest, captureResult]{Name: callPrefix + "capture", Callers: rpc.Members, MaxResponse: maxResponse}
	// streamFetch asks the backup host for one volume of the snapshot that is being restored.
	streamFetch = rpc.Stream[stepRequest]{Name: callPrefix + "fetch", Callers: rpc.Members, Bulk: true}
)

func idempotentManagerCall[Req, Resp any](name string) rpc.Call[Req, Resp] {
	return rpc.Call[Req, Resp]{Name: callPrefix + name, Callers: rpc.Managers, Idempotent: true, MaxResponse: maxResponse}
}

// Handlers returns the handlers of the calls that other hosts make to this one.
func (h *Host) Handlers() rpc.Handlers {
	return rpc.Handlers{
		callList.Handle(h.serveList),
		callRemove.Handle(h.serveRemove),
		callYield.Handle(h.serveYield),
		callSupersede.Handle(h.serveSupersede),
		callCheckContainers.Handle(h.serveCheckContainers),
		callAddDirectory.Handle(h.serveAddDirectory),
		callFindGaps.Handle(h.serveFindGaps),
		callMeasure.Handle(h.serveMeasure),
		callSwap.Handle(h.serveSwap),
		streamArchive.Handle(h.serveArchive),
		streamOffer.Handle(h.serveOffer),
		streamStore.Handle(h.serveStore),
		streamShare.Handle(h.serveShare),
		streamPin.Handle(h.servePin),
		streamRestore.Handle(h.serveRestore),
		streamConvertLeftovers.Handle(h.serveConvertLeftovers),
		streamConvert.Handle(h.serveConvert),
		callSize.Handle(h.serveSize),
		streamIndex.Handle(h.serveIndex),
		streamPass.Handle(h.servePass),
		callCapture.Handle(h.serveCapture),
		streamFetch.Handle(h.serveFetch),
		streamRelease.Handle(h.serveRelease),
		streamAdopt.Handle(h.serveAdopt),
		callRecord.Handle(h.serveRecord),
		streamChanges.Handle(h.serveChanges),
	}
}

// errUnknownOrder answers a call that no order in progress allows.
var errUnknownOrder = apierror.Conflict("it was given up")

// order has the fields that all orders share.
type order struct {
	ID     string `json:"id"`   // of the snapshot that is being taken, or of the restore
	PeerID string `json:"peer"` // the node with which the host exchanges data
}

// offerOrder tells the source to let the backup host read volumes.
type offerOrder struct {
	order
	Names     []string      `json:"names,omitempty"`
	RestoreID string        `json:"restore,omitempty"` // if set, offer the volumes that this restore replaces, and ignore Names
	MaxPause  time.Duration `json:"maxPause"`          // how long the containers may be frozen
	// OnlyNamed leaves out the other volumes that the same containers write to.
	OnlyNamed bool `json:"onlyNamed,omitempty"`
	// Excluded are left out even without OnlyNamed, unless they are among Names.
	Excluded []string `json:"excluded,omitempty"`
	// AcceptRevert is set if the user wants to go on with data that has gone back in time.
	AcceptRevert bool `json:"acceptRevert,omitempty"`
	// Yields ends the order if a user removes one of the volumes. Otherwise the removal is refused.
	Yields bool `json:"yields,omitempty"`
}

// storeOrder tells the backup host to fetch the offered volumes, and to store them as a snapshot.
type storeOrder struct {
	order
	SourceName string          `json:"source"`
	Volumes    []volume.Volume `json:"volumes"`
	MaxSize    int64           `json:"maxSize"`            // an upper bound for all volumes, in bytes
	Keep       int             `json:"keep"`               // how many snapshots to retain
	MinNumber  int             `json:"number"`             // the lowest sequence number that the snapshot may get
	Replaced   bool            `json:"replaced,omitempty"` // the snapshot saves the data that a restore replaces
	Verify     bool            `json:"verify,omitempty"`   // check the previous snapshot for damage, even if that was done recently

	Reason      api.CopyReason      `json:"reason,omitempty"`
	KeepDefault bool                `json:"keepDefault,omitempty"` // the user has not chosen Keep, so hourly and daily snapshots stay too
	Latest      latestSnapshots     `json:"latest,omitempty"`      // on all hosts
	Nested      map[string][]string `json:"nested,omitempty"`      // by volume name; see view.nestedVolumes

	leftoverTime time.Time // set by a host that stores its own leftovers: the instant that they show
}

// leftoverOrder tells a host to turn leftovers into a snapshot.
type leftoverOrder struct {
	Leftovers  leftoverGroup `json:"leftovers"`
	SourceName string        `json:"source"`               // the host's own name
	MustRemove string        `json:"mustRemove,omitempty"` // the order fails if the leftover of this name has to stay
}

// latestSnapshots has the snapshot with the highest serial for each volume's name.
type latestSnapshots map[string]volumes.LatestSnapshot

// shareOrder tells the backup host to let the target of a restore read a snapshot.
type shareOrder struct {
	order
	SnapshotID string `json:"copy"`
	// Leftovers is set if the snapshot has not been converted.
	Leftovers leftoverGroup `json:"leftovers,omitempty"`
}

// restoreOrder tells the target to fetch a snapshot, and to get ready for callSwap.
type restoreOrder struct {
	order
	Volumes     []volume.Volume   `json:"volumes"`               // with their new IDs
	Size        int64             `json:"size"`                  // of all volumes, in bytes
	GracePeriod time.Duration     `json:"grace"`                 // the longest stop grace period of the volumes' replicas
	Directories map[string]string `json:"directories,omitempty"` // by volume name; see session.directoriesFor
	// FromArchives is set if the peer serves streamFetchArchive instead of streamFetch.
	FromArchives bool `json:"fromArchives,omitempty"`
	// OriginalName is set if Volumes has a single new volume, which gets the data of this one.
	OriginalName string `json:"originalName,omitempty"`
}

type stepRequest struct {
	ID     string `json:"id"` // of an order; for streamArchive, of a snapshot
	Volume string `json:"volume,omitempty"`
	// These fields are for streamArchive. Leftovers is as in shareOrder.
	Aligned     bool          `json:"aligned,omitempty"` // see archive.NewAlignedWriter
	SkipDamaged bool          `json:"skipDamaged,omitempty"`
	Leftovers   leftoverGroup `json:"leftovers,omitempty"`
}

type removeRequest struct {
	SnapshotIDs []string `json:"copies"`
	// Leftovers are the volumes of those snapshots that have not been converted.
	Leftovers []volume.Instance `json:"leftovers,omitempty"`
}

type yieldRequest struct {
	Elsewhere []object.Snapshot `json:"elsewhere,omitempty"` // newer snapshots on other hosts
	Abandoned []object.Snapshot `json:"abandoned,omitempty"` // one of each volume that a user has removed or excluded
	Failing   []string          `json:"failing,omitempty"`   // the names of the volumes whose last default snapshot has failed
}

type supersedeRequest struct {
	Volume        volume.Instance `json:"volume"` // to be retired
	SuccessorHost string          `json:"host"`   // the name of the host with the newer data
}

type addDirectoryRequest struct {
	Volume  string   `json:"volume"`
	Path    string   `json:"path"`
	Stack   string   `json:"stack"`
	Sources []string `json:"sources,omitempty"` // of the mounts of Path, and of paths in it
}

type addDirectoryResult struct {
	Instance volume.Instance `json:"instance,omitzero"` // zero if the path is no directory
	IsFile   bool            `json:"isFile,omitempty"`  // the path is a regular file
	Outside  []string        `json:"outside,omitempty"` // the sources that a symbolic link leads out of the directory
}

// measureRequest has either Volume or Path set.
type measureRequest struct {
	Volume  string   `json:"volume,omitempty"`
	Path    string   `json:"path,omitempty"`
	Sources []string `json:"sources,omitempty"` // as in addDirectoryRequest
}

type measureResult struct {
	Size      int64    `json:"size"`
	IsMissing bool     `json:"isMissing,omitempty"` // there is no directory at the path
	IsFile    bool     `json:"isFile,omitempty"`    // there is a regular file instead
	Outside   []string `json:"outside,omitempty"`   // as in addDirectoryResult
}

type captureRequest struct {
	ID     string          `json:"id"` // of an order
	Latest latestSnapshots `json:"latest,omitempty"`
}

type captureResult struct {
	Time  time.Time     `json:"time"`  // the instant that the snapshot shows
	Pause time.Duration `json:"pause"` // how long the containers were frozen
	// NeedsReflinks is as in api.VolumeCopy.
	NeedsReflinks string `json:"needsReflinks,omitempty"`
	// Allocated is as in record.
	Allocated int64 `json:"allocated,omitempty"`
	// Histories are by volume name.
	Histories map[string]volume.History `json:"histories,omitempty"`
}

// message is an order's result if Done is set, a volume's progress if Volume is set, and otherwise a heartbeat.
type message struct {
	transfer.Progress
	Done bool `json:"done,omitempty"`

	// The result of an offerOrder or a shareOrder.
	Volumes []volume.Volume `json:"volumes,omitempty"`
	Size    int64           `json:"size,omitempty"` // of an offerOrder, an upper bound

	// The result of streamPin.
	Pinned []*record `json:"pinned,omitempty"`

	// The result of a restoreOrder.
	LostReflinks transfer.LostReflinks `json:"lostReflinks,omitempty"`

	// The result of a storeOrder.
	BytesSent int64 `json:"sent,omitempty"`
	captureResult
}
