package engine

import (
	"context"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/prometheus/procfs"

	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/runtime/wait"
)

// statsInterval is docker's time between two samples.
const statsInterval = time.Second

// ContainerStats sends usage samples, each with the CPU time of the one before. A stopped container's are empty.
// With stream it sends one per interval until ctx ends or send fails. Otherwise it sends one: at once for oneShot, else after
// an interval.
func (in *Inspector) ContainerStats(
	ctx context.Context, ref string, stream, oneShot bool, send func(mobycontainer.StatsResponse) error,
) error {
	c, err := in.containers.Find(ref)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(in.background.Context(), cancel)()
	return sampled(ctx, stream, oneShot, func() (mobycontainer.StatsResponse, bool) { return in.sample(c) }, send)
}

// sampled implements the timing of ContainerStats. take reports false once the container is removed.
func sampled(
	ctx context.Context, stream, oneShot bool, take func() (mobycontainer.StatsResponse, bool), send func(mobycontainer.StatsResponse) error,
) error {
	s, ok := take()
	if oneShot || !ok || (!stream && s.Read.IsZero()) {
		return send(s)
	}

	if stream {
		if err := send(s); err != nil {
			return err
		}
	}

	for range wait.Every(ctx, statsInterval) {
		next, ok := take()
		if !ok {
			return nil
		}
		next.PreRead, next.PreCPUStats = s.Read, s.CPUStats
		s = next
		if err := send(s); err != nil || !stream {
			return err
		}
	}
	return nil
}

// sample reads a container's current usage.
func (in *Inspector) sample(c *inventory.Container) (mobycontainer.StatsResponse, bool) {
	spec, task, pid := c.Spec(), c.Task(), c.Status().Pid
	s := mobycontainer.StatsResponse{ID: c.ID, Name: "/" + spec.Name, OSType: "linux"}
	if c.Removed() {
		return s, false
	}

	if task == nil || pid == 0 {
		return s, true
	}

	used, err := task.Stats()
	if err != nil { // it has just ended
		return s, true
	}

	s.Read = time.Now().UTC()
	s.CPUStats.CPUUsage, s.CPUStats.ThrottlingData = used.CPU, used.Throttling
	s.MemoryStats, s.PidsStats, s.BlkioStats = used.Memory, used.Pids, used.IO
	s.MemoryStats.Limit = min(used.Memory.Limit, uint64(MemoryTotal())) // without a limit, docker shows the machine's memory
	s.CPUStats.SystemUsage, s.CPUStats.OnlineCPUs = systemCPU()
	if !spec.HostConfig.NetworkMode.IsHost() {
		s.Networks = interfaces(pid)
		in.countTranslated(s.Networks, c)
	}
	return s, true
}

// countTranslated adds the packets from a hidden gateway endpoint to the interface that has received them. Before Linux 6.7,
// the interface does not count them itself.
func (in *Inspector) countTranslated(counters map[string]mobycontainer.NetworkStats, c *inventory.Container) {
	name, received := in.received(c.Status())
	if stats, exists := counters[name]; exists {
		stats.RxBytes = max(stats.RxBytes, received.Bytes)
		stats.RxPackets = max(stats.RxPackets, received.Packets)
		counters[name] = stats
	}
}

// systemCPU returns the machine's total CPU time and its number of processors (proc_stat(5)).
func systemCPU() (nanoseconds uint64, cpus uint32) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, 0
	}
	stat, err := proc.Stat()
	if err != nil {
		return 0, 0
	}

	t := stat.CPUTotal // User and Nice include the time of guests
	seconds := t.User + t.Nice + t.System + t.Idle + t.Iowait + t.IRQ + t.SoftIRQ + t.Steal
	return uint64(seconds * float64(time.Second)), uint32(len(stat.CPU)) //nolint:gosec // a number of processors
}

// interfaces counts the traffic of a process's network namespace, the loopback's left out.
func interfaces(pid int) map[string]mobycontainer.NetworkStats {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return nil
	}
	devices, err := process.NetDev()
	if err != nil {
		return nil
	}

	delete(devices, "lo")
	out := map[string]mobycontainer.NetworkStats{}
	for name, d := range devices {
		out[name] = mobycontainer.NetworkStats{
			RxBytes: d.RxBytes, RxPackets: d.RxPackets, RxErrors: d.RxErrors, RxDropped: d.RxDropped,
			TxBytes: d.TxBytes, TxPackets: d.TxPackets, TxErrors: d.TxErrors, TxDropped: d.TxDropped,
		}
	}
	return out
}
