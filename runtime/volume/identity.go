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
	// Restoring is set while a snapshot is about to replace the volume's data. Replicas must stop using the volume.
	Restoring bool `json:"restoring,omitempty"`
	// Converting is set together with Restoring if the data stays the same, and only moves to another file system.
	Converting bool `json:"converting,omitempty"`
	// Unmounted is set while the disk with the data is missing.
	Unmounted bool `json:"unmounted,omitempty"`
	// MovedTo names the host that took the volume over. The data on this host is out of date.
	MovedTo string `json:"movedTo,omitempty"`
	// Superseded is set with MovedTo if the takeover was not a move. This host may have data that the other lacks.
	Superseded bool `json:"superseded,omitempty"`
	// Leftover is as in Volume, but zero until the other host has confirmed the move. See IsCopy.
	Leftover Leftover `json:"leftover,omitzero"`

	// Serial is the number of the data's last snapshot, counted from 1. It is 0 if unknown.
	Serial int `json:"serial,omitempty"`
	// RevertedFrom is set if the data has gone back in time without a restore, as when the host's disk was rolled back.
	// It is the ID of the last snapshot before that.
	RevertedFrom string `json:"revertedFrom,omitempty"`
}

// Identity tells this volume's data from other data of the same name. It stays the same when the volume moves.
func (v *Volume) Identity() string {
	// Substitute identifies a directory that has replaced the volume's original one. Disowned is a random prefix that
	// is set on a clone of a host, so that the two hosts share no identity.
	if v.Substitute != "" {
		return v.Disowned + v.Substitute
	}
	return cmp.Or(v.ID, strconv.FormatInt(v.Created.UnixNano(), 36))
}

// Instance returns the volume's description for other hosts.
func (v *Volume) Instance() Instance {
	c := Instance{
		Name: v.Name, ID: v.Identity(), Portable: Portable(v.Options), Unmounted: v.Unmounted, MovedTo: v.MovedTo, Superseded: v.Superseded,
		HasDevice: v.Device() != "",
		Serial:    v.History.Serial, RevertedFrom: v.RevertedFrom,
	}
	if v.MovedTo != "" && v.Handover.Move == "" {
		c.Leftover = v.Leftover
	}
	return c
}

// Check returns an error unless a service's replica can run on this instance. id is the identity of the data that the
// cluster has recorded as the replica's.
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
	// A server shows in the type, in a mount option addr= or ip=, or in a device of the form HOST:PATH.
	return slices.Contains([]string{"nfs", "nfs4", "cifs", "smb3", "ceph"}, options["type"]) ||
		slices.ContainsFunc(strings.Split(options["o"], ","), isServer) ||
		!strings.HasPrefix(device, "/") && strings.Contains(device, ":") // a disk's path may have colons too
}
