package overview

import (
	"math"
	"time"

	"github.com/prometheus/procfs"
)

// CPU is how busy a host's processors were lately. A Count of 0 means unknown.
type CPU struct {
	Count int `json:"count"`
	Used  int `json:"used"` // percent of them all
}

// cpuWindow is the shortest time over which a CPU is averaged. A shorter one would make the page flicker. Each regular
// check gets a new reading, even if it comes a little early.
const cpuWindow = checkInterval - time.Second

// cpuMeter averages the use of the processors between two readings. The first covers the time since boot.
type cpuMeter struct {
	at          time.Time
	busy, total float64 // in seconds
	last        CPU
}

func (m *cpuMeter) read() CPU {
	if time.Since(m.at) < cpuWindow {
		return m.last
	}

	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return m.last
	}
	if stat, err := proc.Stat(); err == nil {
		m.at = time.Now()
		m.add(stat)
	}
	return m.last
}

// add takes a reading.
func (m *cpuMeter) add(stat procfs.Stat) {
	t := stat.CPUTotal // User and Nice include the time of guests
	busy := t.User + t.Nice + t.System + t.IRQ + t.SoftIRQ + t.Steal
	total := busy + t.Idle + t.Iowait

	m.last = CPU{Count: len(stat.CPU)}
	if total > m.total && busy > m.busy { // the time of waiting for I/O can decrease
		m.last.Used = int(min(100, math.Round((busy-m.busy)*100/(total-m.total))))
	}
	m.busy, m.total = busy, total
}
