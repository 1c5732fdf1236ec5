package api

// VolumeMovedTo is the key in a volume's Status that names the host to which it has moved.
const VolumeMovedTo = "MovedTo"

// VolumeSuperseded is set beside VolumeMovedTo if the other host has a later generation of the data, and not the moved data.
const VolumeSuperseded = "Superseded"

// VolumeMoveRequest is the body of POST /volumes/move.
type VolumeMoveRequest struct {
	Volumes []string
	To      string
	From    string `json:",omitempty"` // needed only if several hosts qualify
}

// BoundVolumes are volumes that keep replicas on a host, and can only move together.
type BoundVolumes struct {
	Host     string
	Volumes  []string
	Replicas []string
	Targets  []string          // hosts that could take them, the managers first
	IDs      map[string]string `json:",omitempty"` // of the volumes, by name
	// Replaces has, by target, the volumes whose leftovers of an earlier move a move there would overwrite.
	Replaces map[string][]string `json:",omitempty"`
	// OtherHost has further volumes of the replicas, as after an interrupted evacuation.
	OtherHost string `json:",omitempty"`
	// OnlyDaemonDown is set if the replicas are taken to run on, although nobody can stop them.
	OnlyDaemonDown bool `json:",omitempty"`
	// Device is a directory or a disk of the host that one of the volumes is. No move takes that along.
	Device string `json:",omitempty"`
	// HasProjectFiles is set if one of the volumes stands for a relative mount.
	HasProjectFiles bool `json:",omitempty"`
	// SystemPaths are the replicas' directories among the host's logs, caches or running state. They are never copied, and stay behind.
	SystemPaths []string `json:",omitempty"`
	// WithoutVolumes has those of Replicas that only SystemPaths tie to the host. No move or restore takes them along.
	WithoutVolumes []string `json:",omitempty"`
}
