package machine

import (
	"fmt"
	"net/netip"
)

// Standing says whether a machine is the real member (Host), or may be a clone that was started from a copy of the
// member's disk, and so has its key. Only the Host takes part in the cluster.
type Standing string

// The standings.
const (
	Host    Standing = ""
	Waiting Standing = "waiting" // it may be a copy, and is finding out
	Copy    Standing = "copy"    // it is one, until an operator says otherwise
)

// Explain tells the operator of a machine that is not the Host what it is, and what to type. name is the member's.
func (s Standing) Explain(name string) string {
	if s == Waiting {
		return fmt.Sprintf("this machine has the disk of %s, and may be a copy: it waits until the other hosts have not heard %[1]s for a minute. "+
			"If %[1]s is gone for good, `minictl cluster claim` ends the wait; `minictl cluster leave --force` makes this a host of its own", name)
	}
	return fmt.Sprintf("this machine is a copy of %s, and takes no part in the cluster: `minictl cluster leave` makes it a host of its own, "+
		"and does not affect %[1]s. If %[1]s is gone for good, `minictl cluster claim` puts this machine in its place", name)
}

// Purpose is why a machine sends an Inquiry.
type Purpose string

// The purposes.
const (
	Ask      Purpose = "ask"      // asks whether the sender may act as the member
	Claim    Purpose = "claim"    // the same, on an operator's order
	Locate   Purpose = "locate"   // asks only for the member's address
	Confess  Purpose = "confess"  // reports that the sender is a clone
	Withdraw Purpose = "withdraw" // reports that the sender gives up the member's key
)

// Inquiry is the message that a possible clone sends to the members instead of connecting as a member.
type Inquiry struct {
	Purpose Purpose `json:"purpose"`
	Marks   Marks   `json:"marks"`             // the sender's hardware identifiers
	Foreign bool    `json:"foreign,omitempty"` // its disk was written on another machine
	Epoch   string  `json:"epoch"`             // the generation of the cluster's store that the sender is in
	Moves   int     `json:"moves,omitempty"`   // how often the member's machine was replaced, by the sender's disk
}

// Ruling is a member's opinion on whether the inquiring machine is a clone. Among several, the greatest value wins.
type Ruling int

// The rulings.
const (
	Vacant   Ruling = iota // there is no sign of another machine with this key
	Unsure                 // the member's machine seems to be up, although its daemon does not answer
	Excluded               // it was found to be a copy before, or another machine has taken its place
	Taken                  // another daemon with its key answers
)

// Reply answers an Inquiry.
type Reply struct {
	Ruling Ruling `json:"ruling,omitempty"`

	// Addr and Moves are from the responder's record of the member whose key the sender has.
	Addr  netip.AddrPort `json:"addr,omitzero"`
	Moves int            `json:"moves,omitempty"`
}
