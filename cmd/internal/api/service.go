package api

// Binding says which copy of a local volume a replica runs on. It is a minictl extension.
type Binding struct {
	Service  string // name
	Replica  string // db.1
	Volume   string
	VolumeID string // empty until the host has created the volume
	Node     string // name
	NodeID   string
	Status   string // "bound", or a few words on why the replica does not use it
}

// BindRequest is the body of POST /services/{id}/bind.
type BindRequest struct {
	Slot  int // 0 if the service has one replica, or one on each host
	Node  string
	Empty bool // the node may lack the volumes
}

// ServiceOptions are the parameters of service create and update.
type ServiceOptions struct {
	RegistryAuth     string // the X-Registry-Auth header, for the hosts that pull
	RegistryAuthFrom string // where an update without RegistryAuth takes it from: spec or previous-spec
	Rollback         string // "previous" restores the spec from before the last update
}
