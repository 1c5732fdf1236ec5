package raft

import "time"

// Every duration of this backend, and what moving it costs.
const (
	// HeartbeatTimeout is how long a follower may hear nothing from its leader, and a leader nothing from a majority. Raft sends
	// a heartbeat after a tenth to a fifth of it. A follower checks at random intervals, so it gives a dead leader up after one to
	// three timeouts. Rented servers stall far more often than they die, and a shorter timeout would answer each stall with an election.
	HeartbeatTimeout = 3 * time.Second

	// electionTimeout is how long a round of voting lasts, plus up to as much again at random. In that time the candidate and then
	// a voter must each save a vote, which is four flushes in all. So no round succeeds if a flush takes two seconds.
	electionTimeout = 4 * time.Second

	// electionTurn separates the voters' early elections after a joint restart. It outlasts a round of voting on a usual disk.
	electionTurn = 300 * time.Millisecond

	// SlowFailover is the time needed to replace a lost leader if the first two rounds of voting elect nobody and the
	// disks are slow. Noticing the loss takes up to three heartbeat timeouts, and each failed round up to two election
	// timeouts, which leaves one for the round that succeeds.
	SlowFailover = 3*HeartbeatTimeout + 5*electionTimeout

	// majorityGrace is how long after losing its leader a host keeps its callers waiting, although it reaches no majority.
	majorityGrace = 5 * time.Second

	// spareBeat is the heartbeat interval for non-voters in a large cluster; see isSpare. An idle leader repeats its
	// commit index slightly more often, and that message replaces the heartbeat.
	spareBeat = 2 * commitTimeout

	// contactGrace is how long after Open a host waits to hear from the only
	// voter, which sends heartbeats to all it knows several times a second
	// and redials a host that was away with a pause that grows to 2.1 s.
	contactGrace = HeartbeatTimeout

	// suspectAfter is how long a leader may be silent before its state is LeaderSuspect. It outlasts the pause between heartbeats.
	suspectAfter = time.Second

	// commitTimeout is how often an idle leader repeats its commit index to each follower. Plain raft relies on this to
	// announce commits, hence its default of 50 ms. Here the leader announces each commit at once (see nudge.go), and
	// the repetition is only a fallback.
	commitTimeout = time.Second

	// catchUpWait is how long a healthy follower may take to catch up with the leader. After that, reads that must be
	// up to date download the leader's values, and the follower is not handed the leadership.
	catchUpWait = time.Second

	// dialTimeout bounds a dial. TCP repeats its request less and less often, so a new dial finds a returning peer sooner.
	dialTimeout = 3 * time.Second

	// ioTimeout bounds one exchange with a peer. A peer with a slow disk answers after several flushes.
	ioTimeout = 10 * time.Second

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
	// MaxVoters is how many members vote in a large cluster. Package voters enforces the limit.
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

	// keepSnapshots is the number of snapshots on disk: the newest, and the previous one, which a follower may still be
	// downloading.
	keepSnapshots = 2
)
