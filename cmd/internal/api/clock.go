package api

import "time"

// The evidence against a clock.
const (
	ClockUnset    = "unset"    // it shows a time that has long passed
	ClockApart    = "apart"    // it differs from the clocks that have more in their favour
	ClockDisputed = "disputed" // it differs from others, which may as well be the wrong ones
	ClockStepped  = "stepped"  // it has jumped, and nothing says whether to the right time or away from it
)

// WrongClock is one wrong time, on one or more hosts.
type WrongClock struct {
	Evidence string    `json:"Evidence"`
	Hosts    []string  `json:"Hosts"`
	Shows    time.Time `json:"Shows"`
	Others   []string  `json:"Others,omitempty"` // the hosts that it differs from
	// Ahead is how far it is ahead of Others, or of the time before its step. It is negative for a clock that is behind.
	Ahead time.Duration `json:"Ahead,omitempty"`
}
