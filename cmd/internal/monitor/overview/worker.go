package overview

import (
	"fmt"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// Limits on what a worker can add to another host's view.
const (
	maxContainers = 2000
	maxListed     = 64 // a container's ports, its networks and its volumes
	maxVolumes    = 2000
	maxWarnings   = 8
	maxFaults     = 20      // of its containers
	maxCores      = 1 << 10 // of one container, so that no sum overflows
	maxMemory     = 1 << 44
	maxStackDisk  = 1 << 54
)

// fromWorker returns what counts of a worker's report: names that are safe in a command, and text in quotation marks.
func (f Report) fromWorker(nodes []api.ClusterNodeStatus) Report {
	out := Report{Disk: f.Disk, Memory: f.Memory, CPU: f.CPU, Paths: map[string]api.Path{}, Usage: map[string]Usage{}}
	out.Proxy, out.Dropped = f.Proxy, droppedByWorker(f.Dropped)
	out.Traffic = f.Traffic // see View.routeTraffic
	out.FailedChecks = f.FailedChecks
	out.HungReplicas = untrusted.First(f.HungReplicas, maxFaults)
	out.RunInDocker = untrusted.First(f.RunInDocker, maxListed)
	for _, project := range untrusted.First(f.HalfAdopted, maxListed) {
		out.HalfAdopted = append(out.HalfAdopted, untrusted.Word(project))
	}
	out.Proxy.Error = untrusted.Quote(f.Proxy.Error)
	for _, n := range nodes {
		if p, ok := f.Paths[n.ID]; ok {
			out.Paths[n.ID] = untrusted.Path(p)
		}
	}

	if f.FastPath != nil {
		out.FastPath = new(*f.FastPath)
		out.FastPath.Obstacle = untrusted.Quote(f.FastPath.Obstacle)
	}

	out.DiskHealth = f.DiskHealth
	out.DiskHealth.Reclaimed = untrusted.Quote(f.DiskHealth.Reclaimed)
	out.DiskUsers = f.DiskUsers
	out.DiskUsers.Largest.Log.Container = ""
	out.DiskUsers.Largest.Name = untrusted.Word(f.DiskUsers.Largest.Name)
	if f.DiskUsers.Largest.Kind == DiskUserDirectory { // a path is in no command
		out.DiskUsers.Largest.Name = untrusted.Quote(f.DiskUsers.Largest.Name)
	}
	out.StackDisks = stackDisksOfWorker(f.StackDisks)
	out.UnsafeRunc = releaseOf(f.UnsafeRunc)
	for _, w := range untrusted.First(f.Warnings, maxWarnings) {
		w.Text = "the worker reports " + untrusted.Quote(strings.TrimPrefix(w.Text, "WARNING: "))
		out.Warnings = append(out.Warnings, w) // its Cure is only compared
	}

	word := untrusted.Word
	for _, c := range untrusted.First(f.Containers, maxContainers) {
		clean := Container{
			ID: word(c.ID), Name: word(c.Name), Image: untrusted.Line(c.Image), State: word(c.State), Health: word(c.Health),
			Since: c.Since, Restarts: c.Restarts, ExitCode: c.ExitCode, Why: untrusted.Quote(c.Why), Task: word(c.Task),
			Stack: word(c.Stack),
		}
		for _, p := range untrusted.First(c.Ports, maxListed) {
			clean.Ports = append(clean.Ports, untrusted.Line(p))
		}
		for _, e := range untrusted.First(c.Networks, maxListed) {
			clean.Networks = append(clean.Networks, Endpoint{word(e.Network), word(e.Name), e.Address.WithZone("")})
		}
		for _, name := range untrusted.First(c.Volumes, maxListed) {
			clean.Volumes = append(clean.Volumes, word(name))
		}
		if u, ok := f.Usage[c.ID]; ok {
			out.Usage[clean.ID] = Usage{max(0, min(u.Cores, float64(f.CPU.Count), maxCores)), min(u.Memory, f.Memory.Size, maxMemory)}
		}
		out.Containers = append(out.Containers, clean)
	}
	return out
}

// stackDisksOfWorker bounds the names and sizes that a worker has sent.
func stackDisksOfWorker(sent *StackDisks) *StackDisks {
	if sent == nil || len(sent.ByStack) > maxContainers+maxVolumes {
		return nil
	}

	disks := &StackDisks{ByStack: map[string]StackDisk{}, IsOld: sent.IsOld}
	for stack, disk := range sent.ByStack {
		disk.Size = min(disk.Size, maxStackDisk)
		disks.ByStack[untrusted.Word(stack)] = disk
	}
	return disks
}

// OnWorker reports whether a worker took the snapshot. It then has no services, and no report but the worker's own.
func (v View) OnWorker() bool {
	for _, h := range v.Hosts {
		if h.ID == v.Status.Self {
			return h.Worker
		}
	}
	return false
}

// seeManagers is the note that tells a worker's reader where the rest is.
func seeManagers(hosts []Host) api.Finding {
	var managers []string
	for _, h := range hosts {
		if !h.Worker && !h.Witness() {
			managers = append(managers, h.Name)
		}
	}

	return problem.WorkerView.New("", api.Finding{
		Cause: fmt.Sprintf("This host is a worker. Services and other hosts' containers are shown on the managers: %s.", strings.Join(managers, ", ")),
	})
}
