package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store/raft"
)

// logReserve is how many bytes raft's log keeps allocated ahead, so that this host can store some thousand more entries
// after its disk has filled up.
const logReserve = 8 << 20

// IsFull reports whether this host's copy of the store has stopped following, because its disk has no room for raft's log.
func (rep *LocalStore) IsFull() bool {
	b, isRaft := rep.Backend().(*raft.Backend)
	return isRaft && b.IsFull()
}

// FlushTime returns how long this host's disk has lately taken to flush raft's log, or 0 if too little has been written to tell.
func (rep *LocalStore) FlushTime() time.Duration {
	const flushesPerCommit = 2 // bbolt flushes its data, and then its root
	return rep.commits.typical(time.Now()) / flushesPerCommit
}

const (
	// commitsJudged is how many of the last commits count. A single slow one is a stall, and says nothing of the disk.
	commitsJudged = 5
	// commitMemory is how long a commit counts. An idle cluster writes nothing, and so never learns that a disk has recovered.
	commitMemory = 15 * time.Minute
)

// commitTimes holds the durations of the last commits. The zero value is ready for use.
type commitTimes struct {
	mu        sync.Mutex
	durations [commitsJudged]time.Duration
	count     int
	last      time.Time
}

func (c *commitTimes) observe(took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.durations[c.count%commitsJudged] = took
	c.count++
	c.last = time.Now()
}

// typical returns the median, or 0 if the last commit is older than commitMemory. Unused slots count as 0, so the
// result is also 0 until most slots are filled.
func (c *commitTimes) typical(now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()

	if now.Sub(c.last) > commitMemory {
		return 0
	}
	return slices.Sorted(slices.Values(c.durations[:]))[commitsJudged/2]
}
