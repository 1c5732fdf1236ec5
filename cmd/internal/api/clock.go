package api

import "time"

// The values of WrongClock.Evidence: the reasons to believe that a host's clock is wrong.
const (
	ClockUnset    = "unset"    // the clock shows a time that has long passed
	ClockApart    = "apart"    // the clock differs from the clocks that have more in their favour
	ClockDisputed = "disputed" // the clock differs from others, which may as well be the wrong ones
	ClockStepped  = "stepped"  // the clock has jumped, and nothing says whether to the right time or away from it
)

// WrongClock is one wrong time, on one or more hosts.
type WrongClock struct {
	Evidence string    `json:"Evidence"`
	Hosts    []string  `json:"Hosts"`
	Shows    time.Time `json:"Shows"`
	Others   []string  `json:"Others,omitempty"` // the hosts whose clocks show another time
	// Ahead is how far the clock is ahead of Others, or of its own time before the jump.
	// It is negative for a clock that is behind.
	Ahead time.Duration `json:"Ahead,omitempty"`
}
