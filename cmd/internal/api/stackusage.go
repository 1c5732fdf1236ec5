package api

// StackUsage is an element of the response of GET /cluster/usage: what a stack takes of all hosts together.
type StackUsage struct {
	Stack  string
	Memory uint64  // in bytes, counted as docker stats does
	Cores  float64 // 1 is one busy core
	// MissingHosts names the hosts whose share is not, or not all, in Memory and Cores. With any, both are lower bounds.
	MissingHosts []string `json:",omitempty"`

	Disk             uint64   // in bytes
	DiskMissingHosts []string `json:",omitempty"` // as MissingHosts, for Disk
	DiskIsOld        bool     `json:",omitempty"` // a share of Disk was measured more than an hour ago
}

// MemoryText formats Memory, and marks it if it is incomplete.
func (u StackUsage) MemoryText(format func(bytes uint64) string) string {
	return markIncomplete(format(u.Memory), u.Memory > 0, u.MissingHosts)
}

// CoresText is MemoryText for Cores.
func (u StackUsage) CoresText(format func(cores float64) string) string {
	isMeasured := u.Memory > 0 // an idle container uses no processor
	return markIncomplete(format(u.Cores), isMeasured, u.MissingHosts)
}

// DiskText is MemoryText for Disk. It also marks an old figure.
func (u StackUsage) DiskText(format func(bytes uint64) string) string {
	if u.DiskIsOld && len(u.DiskMissingHosts) == 0 {
		return "~" + format(u.Disk)
	}
	return markIncomplete(format(u.Disk), u.Disk > 0, u.DiskMissingHosts)
}

// UnknownUsage stands for a figure of which nothing is known.
const UnknownUsage = "?"

func markIncomplete(figure string, isMeasured bool, missingHosts []string) string {
	switch {
	case len(missingHosts) == 0:
		return figure
	case isMeasured:
		return "≥" + figure
	}
	return UnknownUsage
}
