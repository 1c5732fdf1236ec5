package records

import (
	"cmp"
	"time"
)

const (
	// downGrace is how long a host may be certain not to answer visitors, and stay in the records. It outlasts a stall.
	downGrace = 15 * time.Second
	// doubtGrace is how long a host may give no sign of its proxy. The proxy runs on while its daemon restarts.
	doubtGrace = time.Minute
	// recoveryTime is how long the proxy of a host that has failed must be sound before the host returns.
	recoveryTime = time.Minute
)

// sign is what the leader sees of a host's proxy at one moment.
type sign int

const (
	signDoubt sign = iota // its daemon does not answer, or has not started the proxy yet
	signSound
	signDown // its machine is silent, or its daemon says that the proxy cannot run
)

// standing says what becomes of a host's records.
type standing int

const (
	undecided  standing = iota // the names that have its addresses keep them
	serving                    // all names get them
	recovering                 // it has failed and is sound again; names get its addresses only if no host is serving
	out                        // no name keeps them
)

// health turns a host's signs into its standing.
type health struct {
	failed bool // it has been taken out, and has not recovered

	// Each of these is zero unless the last sign was of that kind.
	soundSince, unsoundSince, downSince time.Time
}

// observe records a sign, and returns the host's standing.
func (h *health) observe(s sign, now time.Time) standing {
	soundFor := track(&h.soundSince, s == signSound, now)
	unsoundFor := track(&h.unsoundSince, s != signSound, now)
	downFor := track(&h.downSince, s == signDown, now)

	switch {
	case downFor >= downGrace || unsoundFor >= doubtGrace:
		h.failed = true
	case soundFor >= recoveryTime:
		h.failed = false
	}

	switch {
	case s == signSound && h.failed:
		return recovering
	case s == signSound:
		return serving
	case h.failed:
		return out
	}
	return undecided
}

// track keeps in since when a condition began to hold, and returns for how long it has.
func track(since *time.Time, holds bool, now time.Time) time.Duration {
	if !holds {
		*since = time.Time{}
		return 0
	}
	*since = cmp.Or(*since, now)
	return now.Sub(*since)
}
