package proxy

import (
	"log"
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"golang.org/x/sys/unix"
)

// memoryLimiter checks the memory in use after each garbage collection, and evicts connections if there is too much.
// A limit on the number of connections is not enough, because a client can make one connection cost a megabyte.
//
// The memory limit grows with the long-lived streams, such as WebSockets, that upstreams have accepted. A flood of any
// other traffic does not raise the limit.
type memoryLimiter struct {
	limiter   *connLimiter
	errorLog  *log.Logger
	baseLimit uint64 // the limit in bytes without any stream
	maxLimit  uint64 // the most that streams can raise the limit to
	streams   uint64 // the number of streams that the current limit allows for

	lastGC time.Time // the last automatic collection
	cycles uint64    // the number of automatic collections, which excludes collections forced by releaseTimer
	// releaseTimer returns memory to the OS once automatic collections have stopped, or many clients have left.
	releaseTimer *time.Timer
}

// startMemoryLimiter takes control of the Go runtime's memory limit and GC percentage, for the life of the process.
func startMemoryLimiter(limiter *connLimiter, errorLog *log.Logger) {
	baseLimit := debug.SetMemoryLimit(-1) // a negative argument only reads the limit
	if baseLimit == math.MaxInt64 {       // GOMEMLIMIT is not set
		baseLimit = defaultMemory
		debug.SetMemoryLimit(baseLimit)
	}

	// If Sysinfo fails, hostMemory is 0 and streams do not raise the limit.
	var host unix.Sysinfo_t
	_ = unix.Sysinfo(&host)
	hostMemory := uint64(host.Totalram) * uint64(host.Unit) //nolint:unconvert // Totalram has 32 bits on some machines

	m := &memoryLimiter{
		limiter:   limiter,
		errorLog:  errorLog,
		baseLimit: uint64(baseLimit),
		maxLimit:  hostMemory / hostMemoryDivisor,
	}
	m.releaseTimer = time.AfterFunc(math.MaxInt64, func() {
		runtime.GC() // it takes two collections to empty a sync.Pool, and FreeOSMemory runs only one
		debug.FreeOSMemory()
	})
	limiter.onConnsHalved = m.scheduleRelease
	m.watchNextGC()
}

func (m *memoryLimiter) scheduleRelease() { m.releaseTimer.Reset(5 * time.Second) }

// watchNextGC makes the next collection call afterGC, by attaching a cleanup to an object that is already garbage.
func (m *memoryLimiter) watchNextGC() { runtime.AddCleanup(new(*byte), (*memoryLimiter).afterGC, m) }

// afterGC enforces the memory limit and tunes the collector.
func (m *memoryLimiter) afterGC() {
	defer m.watchNextGC()

	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/gc/cycles/automatic:gc-cycles"},
	}
	metrics.Read(samples)
	used := samples[0].Value.Uint64() + samples[1].Value.Uint64()
	cycles := samples[2].Value.Uint64()

	limit := m.enforce(used)
	debug.SetMemoryLimit(int64(limit))

	gcPercent := uint64(100)
	if isAutomatic := cycles != m.cycles; isAutomatic {
		if time.Since(m.lastGC) < time.Second {
			// A small heap under load would be collected all the time. Aim for 32 MB of growth between collections.
			gcPercent = min(max(100*(32<<20)/used, 100), 600)
		}
		m.lastGC = time.Now()
		m.cycles = cycles
		m.scheduleRelease()
	}
	debug.SetGCPercent(int(gcPercent))
}

// enforce computes the current memory limit, and evicts connections if more than two thirds of the limit are used.
func (m *memoryLimiter) enforce(used uint64) (limit uint64) {
	// Lower the allowance gradually: the buffers of a stream that has ended survive two more collections.
	m.streams = max(uint64(m.limiter.streams.Load()), m.streams*3/4)
	limit = max(m.baseLimit, min(m.baseLimit+m.streams*streamMemory, m.maxLimit))

	if budget := limit / 3 * 2; used > budget {
		m.errorLog.Printf("connections take more than %d MB, so some are closed", budget>>20)
		m.limiter.shrink(0.9 * float64(budget) / float64(used))
	}
	return limit
}
