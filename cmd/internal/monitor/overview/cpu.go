package overview

import (
	"os"
	"strconv"
	"strings"
	"time"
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
	busy, total uint64 // in ticks
	last        CPU
}

func (m *cpuMeter) read() CPU {
	if time.Since(m.at) < cpuWindow {
		return m.last
	}

	if stat, err := os.ReadFile("/proc/stat"); err == nil {
		m.at = time.Now()
		m.add(string(stat))
	}
	return m.last
}

// add takes a reading from the text of /proc/stat.
func (m *cpuMeter) add(stat string) {
	var busy, total uint64
	m.last = CPU{}
	for line := range strings.Lines(stat) {
		if f := strings.Fields(line); len(f) > 8 && f[0] == "cpu" {
			busy, total = ticks(f[1:9]) // the later fields, for guests, are part of the first two
		} else if strings.HasPrefix(line, "cpu") {
			m.last.Count++
		}
	}

	if total > m.total && busy > m.busy { // the ticks of waiting for I/O can decrease
		m.last.Used = int(min(100, (busy-m.busy)*100/(total-m.total))) //nolint:gosec // at most 100
	}
	m.busy, m.total = busy, total
}

// ticks adds up the times in a line of /proc/stat.
func ticks(fields []string) (busy, total uint64) {
	const idle, ioWait = 3, 4
	for i, field := range fields {
		n, _ := strconv.ParseUint(field, 10, 64)
		total += n
		if i != idle && i != ioWait {
			busy += n
		}
	}
	return busy, total
}
