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

// memoryLimiter looks at the memory after each collection. No count of connections can bound it, since a client can make one cost a
// megabyte. Only the streams that replicas have accepted raise its limit, so a flood of anything else does not.
type memoryLimiter struct {
	limiter             *connLimiter
	errorLog            *log.Logger
	baseLimit, maxLimit uint64 // bytes
	streams             uint64 // that there is room for

	lastGC       time.Time   // of the collection before
	cycles       uint64      // how many the program has needed; release's do not count
	releaseTimer *time.Timer // gives memory back when they have ceased, or many clients have left
}

func startMemoryLimiter(gate *connLimiter, problems *log.Logger) {
	if debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(defaultMemory)
	}

	var host unix.Sysinfo_t
	_ = unix.Sysinfo(&host)                            // else streams get no more
	total := uint64(host.Totalram) * uint64(host.Unit) //nolint:unconvert // it has 32 bits on some machines

	g := &memoryLimiter{limiter: gate, errorLog: problems, baseLimit: uint64(debug.SetMemoryLimit(-1)), maxLimit: total / hostMemoryDivisor}
	g.releaseTimer = time.AfterFunc(math.MaxInt64, func() {
		runtime.GC() // a sync.Pool lasts for two
		debug.FreeOSMemory()
	})
	gate.onConnsHalved = g.scheduleRelease
	g.watchNextGC()
}

func (g *memoryLimiter) scheduleRelease() { g.releaseTimer.Reset(5 * time.Second) }

func (g *memoryLimiter) watchNextGC() { runtime.AddCleanup(new(*byte), (*memoryLimiter).afterGC, g) }

func (g *memoryLimiter) afterGC() {
	defer g.watchNextGC()

	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}, {Name: "/gc/cycles/automatic:gc-cycles"},
	}
	metrics.Read(samples)
	used, cycles := samples[0].Value.Uint64()+samples[1].Value.Uint64(), samples[2].Value.Uint64()
	debug.SetMemoryLimit(int64(g.enforce(used)))

	percent := uint64(100)
	if cycles != g.cycles {
		// A small heap under load would be collected all the time.
		if time.Since(g.lastGC) < time.Second {
			percent = min(max(100*(32<<20)/used, 100), 600)
		}
		g.lastGC, g.cycles = time.Now(), cycles
		g.scheduleRelease()
	}
	debug.SetGCPercent(int(percent))
}

// enforce closes connections if they use too much, and returns the limit of the process.
func (g *memoryLimiter) enforce(used uint64) (limit uint64) {
	// The buffers of streams that have ended last for two more collections.
	g.streams = max(uint64(g.limiter.streams.Load()), g.streams*3/4)
	limit = max(g.baseLimit, min(g.baseLimit+g.streams*streamMemory, g.maxLimit))

	if budget := limit / 3 * 2; used > budget {
		g.errorLog.Printf("connections take more than %d MB, so some are closed", budget>>20)
		g.limiter.shrink(0.9 * float64(budget) / float64(used))
	}
	return limit
}
