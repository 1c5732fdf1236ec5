package api

// CopyHandoverRequest asks to pass the copies that a host keeps on to other hosts, before it is retired.
type CopyHandoverRequest struct {
	From string
	// Destinations has the new hosts of the volumes that will have moved by then, by volume name. Copies avoid their volume's host.
	Destinations map[string]string `json:",omitempty"`
}

// CopyHandover says what becomes of the copies that a host keeps of some volumes, which were copied together.
type CopyHandover struct {
	Volumes []string
	To      string `json:",omitempty"` // the host that gets the copies; empty if they cannot leave
	Count   int    // of the copies that have yet to get there
	Manual  int    `json:",omitempty"` // how many of them were taken by hand
	// Obstacle says why the copies cannot leave, and what to do.
	Obstacle string `json:",omitempty"`

	// Scheduled is set if further copies are taken regularly.
	Scheduled bool `json:",omitempty"`
	// EndsNaming is set if the schedule names the old host, and will leave the choice to minictl. Stack is whose file declares it.
	EndsNaming bool   `json:",omitempty"`
	Stack      string `json:",omitempty"`
	// IsOwnHost is set if To has the volume itself, because there is no other manager. The old host then keeps its copies too, and
	// gets further ones while it is a manager.
	IsOwnHost bool `json:",omitempty"`
}
