package compose

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// psTable has docker compose's columns, and the host.
const psTable = "table {{.Name}}\t{{.Image}}\t{{.Command}}\t{{.Service}}\t{{.RunningFor}}\t{{.Status}}\t{{.Ports}}\t{{.Host}}"

func psHeader() *psRow {
	return &psRow{HeaderContext: formatter.HeaderContext{Header: formatter.SubHeaderContext{
		"ID": "CONTAINER ID", "Name": "NAME", "Names": "NAMES", "Project": "PROJECT", "Service": "SERVICE", "Image": "IMAGE",
		"Command": "COMMAND", "CreatedAt": "CREATED AT", "RunningFor": "CREATED", "Ports": "PORTS", "State": "STATE", "Status": "STATUS",
		"Health": "HEALTH", "ExitCode": "EXIT CODE", "Size": "SIZE", "Labels": "LABELS", "Mounts": "MOUNTS",
		"LocalVolumes": "LOCAL VOLUMES", "Networks": "NETWORKS", "Host": "HOST", "Exits": "EXITS", "LastExit": "LAST EXIT",
	}}}
}

// psRow is a replica as templates see it. The methods are docker compose's fields.
type psRow struct {
	formatter.HeaderContext
	project string
	r       replica
	c       container.Summary // empty if there is none, or its host does not answer
	trunc   bool

	isForPeople bool // Status tells of the exits too
}

// publisher is one port of a replica.
type publisher struct {
	URL           string
	TargetPort    uint16
	PublishedPort uint16
	Protocol      string
}

// MarshalJSON serves --format json.
func (r *psRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

// ID is the container's.
func (r *psRow) ID() string {
	if r.trunc {
		return formatter.TruncateID(r.r.id())
	}
	return r.r.id()
}

// Name is the replica's, which outlasts its containers.
func (r *psRow) Name() string { return r.r.containerName() }

// Names are the container's.
func (r *psRow) Names() string { return strings.Join(formatter.StripNamePrefix(r.c.Names), ",") }

// Project is the stack's name.
func (r *psRow) Project() string { return r.project }

// Service is the short name.
func (r *psRow) Service() string { return r.r.service.name }

// Host is empty until the replica has one.
func (r *psRow) Host() string { return r.r.host.name }

// Image has its digest only with --no-trunc.
func (r *psRow) Image() string {
	ref := r.r.task.Spec.ContainerSpec.Image
	if r.trunc {
		ref, _, _ = strings.Cut(ref, "@")
	}
	return ref
}

// Command is quoted.
func (r *psRow) Command() string {
	if r.trunc {
		return strconv.Quote(formatter.Ellipsis(r.c.Command, 20))
	}
	return strconv.Quote(r.c.Command)
}

// CreatedAt is in local time.
func (r *psRow) CreatedAt() string { return r.created().Truncate(time.Second).Local().String() }

// created prefers the container's time, because a task's is renewed when the task starts again after a stop.
func (r *psRow) created() time.Time {
	if r.c.Created == 0 {
		return r.r.task.CreatedAt
	}
	return time.Unix(r.c.Created, 0)
}

// RunningFor is the time since CreatedAt.
func (r *psRow) RunningFor() string {
	return units.HumanDuration(time.Since(r.created())) + " ago"
}

// ExitCode is 0 until the replica has ended.
func (r *psRow) ExitCode() int { return r.r.exitCode() }

// started reports whether the container says more than the task. One that has not started does not know what it waits for.
func (r *psRow) started() bool { return r.c.State != "" && r.c.State != container.StateCreated }

// State is one word.
func (r *psRow) State() string {
	if r.started() {
		return string(r.c.State)
	}
	return string(r.r.state())
}

// Status is for people.
func (r *psRow) Status() string {
	if !r.started() {
		return r.r.status()
	}
	if killed, ok := r.r.service.OOMKills[r.r.task.ID]; ok {
		return r.c.Status + ", out of memory " + strings.ToLower(units.HumanDuration(time.Since(killed))) + " ago" + r.exitsInStatus()
	}
	return r.c.Status + r.exitsInStatus()
}

// exits returns the exits that the container has run on after. The status of a replica that has ended tells of its end instead.
func (r *psRow) exits() api.TaskExits {
	if api.TaskEnded(r.r.task) {
		return api.TaskExits{}
	}
	return failure.ExitsToShow(r.r.task)
}

// exitsInStatus returns what the default table adds to docker's status, which scripts get unchanged.
func (r *psRow) exitsInStatus() string {
	switch {
	case !r.isForPeople || r.Exits() == 0:
		return ""
	case r.c.State == container.StateRestarting: // docker's text has the last code and its time
		return ", " + plural.Count(r.Exits(), "exit")
	}
	return ", " + failure.Exits(r.exits())
}

// Exits counts the container's exits that nobody has asked for.
func (r *psRow) Exits() int { return r.exits().Count }

// LastExit has the code and the age of the last of them, or is empty.
func (r *psRow) LastExit() string {
	if r.Exits() == 0 {
		return ""
	}
	return failure.LastExit(r.exits())
}

// Health is empty without a health check.
func (r *psRow) Health() string {
	if h := r.c.Health; h != nil && h.Status != container.NoHealthcheck {
		return string(h.Status)
	}
	return ""
}

// ports returns those of the container, and those that lead to the service from every host.
func (r *psRow) ports() (all []container.PortSummary) {
	for _, p := range r.r.service.Service.Endpoint.Ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost && r.r.runs() {
			ip := netip.IPv4Unspecified()
			if !api.PortWildcardsOf(p).OpensIPv4() {
				ip = netip.IPv6Unspecified()
			}
			all = append(all, container.PortSummary{ //nolint:gosec // ports have 16 bits
				IP: ip, PrivatePort: uint16(p.TargetPort), PublicPort: uint16(p.PublishedPort), Type: string(p.Protocol),
			})
		}
	}

	// A deployed container repeats its service's ports. One of stack deploy may have them as exposed ports.
	ofService := slices.Clone(all)
	for _, p := range r.c.Ports {
		isListed := slices.ContainsFunc(ofService, func(o container.PortSummary) bool {
			return o.PrivatePort == p.PrivatePort && o.Type == p.Type && (p.PublicPort == 0 || p.PublicPort == o.PublicPort)
		})
		if !isListed {
			all = append(all, p)
		}
	}

	slices.SortStableFunc(all, func(a, b container.PortSummary) int { return cmp.Compare(a.PrivatePort, b.PrivatePort) })
	return all
}

// Ports is for people.
func (r *psRow) Ports() string { return formatter.DisplayablePorts(r.ports()) }

// Publishers is Ports for programs.
func (r *psRow) Publishers() []publisher {
	out := []publisher{}
	for _, p := range r.ports() {
		next := publisher{TargetPort: p.PrivatePort, PublishedPort: p.PublicPort, Protocol: p.Type}
		if p.IP.IsValid() {
			next.URL = p.IP.String()
		}
		out = append(out, next)
	}
	return out
}

// Labels returns the container's as KEY=VALUE, separated by commas.
func (r *psRow) Labels() string { return strings.Join(pairs(r.c.Labels), ",") }

// Label returns one label's value.
func (r *psRow) Label(name string) string { return r.c.Labels[name] }

// Mounts returns the names of volumes, and the sources of other mounts.
func (r *psRow) Mounts() string {
	var names []string
	for _, m := range r.c.Mounts {
		name := cmp.Or(m.Name, m.Source)
		if r.trunc {
			name = formatter.Ellipsis(name, 15)
		}
		names = append(names, name)
	}
	return strings.Join(names, ",")
}

// LocalVolumes counts the volumes.
func (r *psRow) LocalVolumes() string {
	return strconv.Itoa(len(slices.DeleteFunc(slices.Clone(r.c.Mounts), func(m container.MountPoint) bool { return m.Type != mount.TypeVolume })))
}

// Networks returns their names, separated by commas.
func (r *psRow) Networks() string {
	if r.c.NetworkSettings == nil {
		return ""
	}
	return strings.Join(slices.Sorted(maps.Keys(r.c.NetworkSettings.Networks)), ",")
}

// Size is not measured, as in docker compose.
func (*psRow) Size() string { return "0B" }
