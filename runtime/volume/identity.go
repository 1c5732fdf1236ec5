package volume

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Instance describes a volume to other hosts. Several hosts can have a volume of one name, with unrelated contents.
type Instance struct {
	Name string `json:"name"`
	ID   string `json:"id"` // see Volume.Identity
	// Portable is set if the contents are not on the host's disks.
	Portable bool `json:"portable,omitempty"`
	// HasDevice is set if the contents are in a directory or on a disk that the volume's options name.
	HasDevice bool `json:"hasDevice,omitempty"`
	// Importing is set while an archive fills the volume. A new volume has no ID until then.
	Importing bool `json:"importing,omitempty"`
	// Restoring is set while a copy is about to replace the volume. Replicas must stop using the volume.
	Restoring bool `json:"restoring,omitempty"`
	// Converting is set as well if the copy is of the present data, on another file system.
	Converting bool `json:"converting,omitempty"`
	// Unmounted is set while the disk with the data is missing.
	Unmounted bool `json:"unmounted,omitempty"`
	// MovedTo names the host that took the volume over. The data on this host is out of date.
	MovedTo    string `json:"movedTo,omitempty"`
	Superseded bool   `json:"superseded,omitempty"` // see Volume

	Serial       int    `json:"serial,omitempty"`       // see History
	RevertedFrom string `json:"revertedFrom,omitempty"` // see Volume
}

// Identity tells this volume's data from other data of the same name. It stays the same when the volume moves.
func (v *Volume) Identity() string {
	if v.Substitute != "" {
		return v.Disowned + v.Substitute
	}
	return cmp.Or(v.ID, strconv.FormatInt(v.Created.UnixNano(), 36))
}

// Instance returns the volume's description for other hosts.
func (v *Volume) Instance() Instance {
	return Instance{
		Name: v.Name, ID: v.Identity(), Portable: Portable(v.Options), Unmounted: v.Unmounted, MovedTo: v.MovedTo, Superseded: v.Superseded,
		HasDevice: v.Device() != "",
		Serial:    v.History.Serial, RevertedFrom: v.RevertedFrom,
	}
}

// Check returns an error unless a replica that is bound to an identity can run on this copy.
func (c Instance) Check(id string) error {
	switch {
	case c.Superseded:
		return fmt.Errorf("volume %s is superseded by the one on %s", c.Name, c.MovedTo)
	case c.MovedTo != "":
		return fmt.Errorf("volume %s has moved to %s", c.Name, c.MovedTo)
	case c.Unmounted:
		return fmt.Errorf("the disk of volume %s is not mounted on this host", c.Name)
	case c.ID != id:
		return fmt.Errorf("volume %s on this host is not the one that the replica wrote to", c.Name)
	}
	return nil
}

// Portable reports whether a volume with these options is the same on any host, because it is on a server or starts
// empty in memory. A directory or a disk given as the device is not.
func Portable(options map[string]string) bool {
	return options["type"] == "tmpfs" || options["type"] == "ramfs" || Shared(options)
}

// Shared reports whether a volume with these options is on a server, where several hosts can write to it at once.
func Shared(options map[string]string) bool {
	device := options["device"]
	return slices.Contains([]string{"nfs", "nfs4", "cifs", "smb3", "ceph"}, options["type"]) ||
		slices.ContainsFunc(strings.Split(options["o"], ","), isServer) ||
		!strings.HasPrefix(device, "/") && strings.Contains(device, ":") // a disk's path may have colons too
}
