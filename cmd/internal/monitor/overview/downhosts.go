package overview

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// attribute adds to a service's finding the dead hosts that account for it, if any do.
func (v View) attribute(f api.Finding, s Service) api.Finding {
	f.DownHosts = v.downHostsOfService(s)
	if len(f.DownHosts) == 0 || !problem.ReplicaMissing.Is(f) {
		return f
	}

	f.Headline = ""
	if s.Serving == 0 {
		return problem.ServiceLost.New(s.Name, f)
	}
	return problem.ReplicaLost.New(s.Name, f)
}

// downHostsOfService names the dead hosts that a service's missing replicas were on, or have their data on. It returns nil if any
// replica has another trouble, which a dead host must not hide.
func (v View) downHostsOfService(s Service) (all []string) {
	for _, r := range s.Replicas {
		failsByItself := r.CrashLooping || r.OutOfMemory || r.NotListening || r.State == servicestatus.Failing
		if failsByItself {
			return nil
		}
		if !r.Missing() {
			continue
		}

		down := v.downHosts(func(h Host) bool { return h.Name == r.Host || r.WasOn(h.ID) || v.hasDataOn(r, h) })
		if len(down) == 0 {
			return nil
		}
		all = append(all, down...)
	}
	return all
}

// hasDataOn reports whether a replica is bound to a volume or a directory on a host.
func (v View) hasDataOn(r servicestatus.Replica, h Host) bool {
	hasDirectory := slices.ContainsFunc(v.Directories, func(b api.Binding) bool { return b.NodeID == h.ID && b.Replica == r.Name })
	return hasDirectory || slices.ContainsFunc(v.Volumes, func(volume Volume) bool {
		return volume.Host.ID == h.ID && slices.ContainsFunc(volume.Bindings, func(b api.Binding) bool { return b.Replica == r.Name })
	})
}

// downHostsOfCopy names the dead hosts that have a volume, or that took its last copy.
func (v View) downHostsOfCopy(s api.VolumeCopyStatus) []string {
	return v.downHosts(func(h Host) bool { return h.Name == s.Host || (s.Newest != nil && h.Name == s.Newest.Host) })
}

func (v View) downManagers() []string {
	return v.downHosts(func(h Host) bool { return !h.Worker })
}

func (v View) downHosts(match func(Host) bool) []string {
	return names(v.Hosts, func(h Host) bool { return !h.Up() && match(h) })
}

// stackOf returns the stack of the service with a name, or "".
func (v View) stackOf(service string) string {
	for _, s := range v.Services {
		if s.Name == service {
			return s.Stack
		}
	}
	return ""
}

// cureOfLostHost returns the command for a host whose data replicas wait for, or "". The command says what it would lose, and asks.
func (v View) cureOfLostHost(h Host) string {
	for _, s := range v.Services {
		if slices.ContainsFunc(s.Replicas, func(r servicestatus.Replica) bool { return r.Missing() && v.hasDataOn(r, h) }) {
			return "minictl node evacuate " + h.Name
		}
	}
	return ""
}
