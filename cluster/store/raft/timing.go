package raft

import "time"

// Every duration of this backend, and what moving it costs.
const (
	// heartbeatTimeout is how long a follower waits for a dead leader before it starts an election. Up to as much again is added
	// at random.
	heartbeatTimeout = 800 * time.Millisecond

	// busyTimeout replaces heartbeatTimeout while the leader's kernel acknowledges; see watchSilence. It outlasts a garbage
	// collection on a starved host. A leader that hangs, or steps down without a successor, is replaced that much later.
	busyTimeout = heartbeatTimeout + leaseExtension

	// longestSilence is busyTimeout with its random part.
	longestSilence = 2400 * time.Millisecond

	// SlowFailover is when a leader that hangs has a successor at the latest, if the first round of voting elects nobody.
	SlowFailover = longestSilence + 2*electionTimeout

	// beat is how often a follower hears from its leader. Heartbeats are most of an idle cluster's work.
	beat = 240 * time.Millisecond

	// spareBeat replaces beat for a spare; see isSpare. An idle leader repeats its commit index a little sooner, so it sends a
	// spare nothing else.
	spareBeat = 2 * commitTimeout

	// leadingTimeout is the leader's heartbeatTimeout. It only sets the pause after a heartbeat, a tenth to a fifth of it.
	leadingTimeout = 5 * beat

	// electionTimeout is how long a candidate waits for votes before it asks
	// again; raft does not allow it to be shorter than heartbeatTimeout.
	electionTimeout = heartbeatTimeout

	// leaseTimeout is how long a leader stays in office without contact to a majority. Raft does not allow it to be longer than
	// heartbeatTimeout.
	leaseTimeout = 780 * time.Millisecond

	// leaseExtension is added to leaseTimeout while answers are merely late; see leaseExtender. A leader that is cut off notices
	// that much later, possibly after the others have elected the next. It can neither commit nor serve a fresh read meanwhile.
	// The hosts that still hear it notice later too, which delays an election that needs one of their votes.
	leaseExtension = 1200 * time.Millisecond

	// hedgeAfter is how long a heartbeat may go unanswered before a copy follows it, up to hedgedCopies in all. The copies
	// share a connection, so a loss on it holds up both. heartbeatTimeout outlasts a beat, hedgeAfter, and the 400 ms that a copy
	// takes over a round trip of 100 ms if it is lost once.
	hedgeAfter   = 120 * time.Millisecond
	hedgedCopies = 3

	// electionGrace is how long after losing its leader a host keeps its
	// callers waiting for the next: until the others have given that leader
	// up too, and two rounds of voting.
	electionGrace = longestSilence + 2*2*electionTimeout

	// contactGrace is how long after Open a host waits to hear from the only
	// voter, which sends heartbeats to all it knows several times a second
	// and redials a host that was away with a growing pause.
	contactGrace = 2 * time.Second

	// silence is how long a leader may be silent before it is probed, and its state is LeaderSuspect. It spans at least two heartbeats.
	silence = 600 * time.Millisecond

	// commitTimeout is how often an idle leader repeats its commit index to
	// each follower. Raft's default of 50 ms is how followers learn it at all;
	// here nudge.go tells them, and this is only the second chance.
	commitTimeout = time.Second

	// catchUpWait is how long a follower's fresh read waits for its own replica, before it downloads the leader's values.
	catchUpWait = time.Second

	// ioTimeout bounds one exchange with a peer, dialling included. A peer
	// that lost power holds its connection up for as long.
	ioTimeout = 3 * time.Second

	// saveAfter is how far the saved applied index may lag; see logStore.SaveApplied. It costs one small write a second
	// under traffic and none when idle.
	saveAfter = time.Second

	// answerGrace is how long stopRaft waits for pending raft futures. It is short because they never complete without a
	// quorum.
	answerGrace = 50 * time.Millisecond

	// retryPause is before the second attempt to reach a leader that refused;
	// it doubles up to maxPause.
	retryPause = 20 * time.Millisecond
	maxPause   = 160 * time.Millisecond
)

// Sizes.
const (
	// MaxVoters is how many members vote in a large cluster. Package voters sees to that.
	MaxVoters = 5

	// batchEntries is how many entries go into one write or one message.
	batchEntries = 64

	// snapshotEvery is how many new entries make a snapshot worth while, and
	// snapshotCheck how often raft counts them. A restart reads the entries
	// behind the last snapshot one by one, about 10 µs each.
	snapshotEvery = 1024
	snapshotCheck = 20 * time.Second

	// trailingEntries stay in the log behind a snapshot for followers that
	// were away briefly.
	trailingEntries = 1024

	// keepSnapshots is how many lie on the disk: the newest, and the one
	// before it, which may just be on its way to a follower.
	keepSnapshots = 2
)
