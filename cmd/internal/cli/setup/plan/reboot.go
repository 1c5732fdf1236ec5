package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Boot describes a host's present boot, and what matters for its next.
type Boot struct {
	ID         string // the kernel chooses a new one at each boot
	Kernel     string
	Enabled    bool   // systemd starts the daemon at boot
	Installer  string // a package manager that is running
	Inhibitor  string // a program that has asked systemd not to shut down
	Stopping   bool   // the host is shutting down
	LockedDisk string // an encrypted disk that has no key file
}

// ParseBoot reads the KEY=VALUE lines of reboot.sh.
func ParseBoot(output string) (Boot, error) {
	values := map[string]string{}
	for line := range strings.Lines(output) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		values[key] = value
	}
	if values["id"] == "" {
		return Boot{}, errors.New("its boot ID cannot be read")
	}

	return Boot{
		ID:         values["id"],
		Kernel:     values["kernel"],
		Enabled:    values["unit"] == "enabled",
		Installer:  values["installer"],
		Inhibitor:  values["inhibitor"],
		Stopping:   values["system"] == "stopping",
		LockedDisk: values["locked"],
	}, nil
}

// Container is a running container.
type Container struct {
	ID, Name   string
	IsReplica  bool
	Ready      bool // it passes its health check, or has none
	Policy     container.RestartPolicy
	AutoRemove bool
}

// returns reports whether the container is sure to start again at boot. With on-failure that depends on its exit code.
func (c Container) returns() bool { return c.Policy.IsAlways() || c.Policy.IsUnlessStopped() }

// Reboot is a host to reboot, with what runs on it.
type Reboot struct {
	Member
	api.Evacuation
	Boot       Boot
	Containers []Container
	RunsClient bool // the command itself runs on the host, and ends with it
}

// Check refuses a host that would not come back as a member, or that the quorum cannot spare.
func (r Reboot) Check(st api.ClusterStatus) error {
	if err := cmp.Or(checkIdentity(st, r.Member), checkUnit(r.Host)); err != nil {
		return err
	}

	switch {
	case r.Host.Status == nil:
		return fmt.Errorf("its daemon is down. Name only the other hosts, or run there:\n    systemctl start %s", r.Host.Unit())
	case !r.Boot.Enabled:
		return fmt.Errorf("its daemon would not start at boot. Run there:\n    systemctl enable %s", r.Host.Unit())
	}
	return CheckTurn(st, Step{Member: r.Member})
}

// PeerRole returns "manager" or "database host" if n shares the cluster's or a database's quorum with another host that is to
// reboot. Otherwise it returns "".
func PeerRole(n api.ClusterNodeStatus, reboots []Reboot) string {
	for _, r := range reboots {
		if r.Node.ID != n.ID && r.Node.Votes() && n.Votes() {
			return "manager"
		}
		if slices.Contains(r.PeerNodes, n.ID) {
			return "database host"
		}
	}
	return ""
}

// OrderReboots sorts the hosts as an upgrade does, but the host of the command itself comes last.
func OrderReboots(reboots []Reboot, leader string) {
	slices.SortFunc(reboots, func(a, b Reboot) int {
		switch {
		case a.RunsClient == b.RunsClient:
			return compareTurns(a.Member, b.Member, leader)
		case a.RunsClient:
			return 1
		}
		return -1
	})
}

// Movable names the services that have replicas to move.
func (r Reboot) Movable() []string {
	return r.services(func(s api.HostedService) bool { return s.Movable > 0 })
}

// UnplannedOutages names the services that would be down if the host rebooted now, although the plan has not said so.
func (r Reboot) UnplannedOutages(planned Reboot) []string {
	announced := planned.services(goesDown)
	return r.services(func(s api.HostedService) bool { return s.Elsewhere == 0 && !slices.Contains(announced, s.Name) })
}

func goesDown(s api.HostedService) bool { return s.Movable+s.Elsewhere == 0 }

func (r Reboot) services(matches func(api.HostedService) bool) (names []string) {
	for _, s := range r.Services {
		if matches(s) {
			names = append(names, s.Name)
		}
	}
	slices.Sort(names)
	return names
}

// effect is what a reboot does to a service or a container.
type effect string

const (
	pausesWithData effect = "pauses, because its data is there"
	pauses         effect = "pauses"
	staysStopped   effect = "stops and stays stopped, for lack of a restart policy"
	mayStayStopped effect = "stops, and starts again only if it exits with an error"
	isRemoved      effect = "stops and is removed, because of --rm"
	losesReplicas  effect = "goes on with its replicas on other hosts"
	moves          effect = "moves away first, without its files outside named volumes"
)

func effectOnService(s api.HostedService) effect {
	switch {
	case s.Staying == 0:
		return moves
	case s.NoRestart:
		return staysStopped
	case !goesDown(s):
		return losesReplicas
	case s.HasData:
		return pausesWithData
	}
	return pauses
}

func effectOnContainer(c Container) effect {
	switch {
	case c.returns():
		return pauses
	case c.Policy.IsOnFailure():
		return mayStayStopped
	case c.AutoRemove:
		return isRemoved
	}
	return staysStopped
}

// affected names the services and the plain containers on which the reboot has an effect.
func (r Reboot) affected(e effect) []string {
	names := r.services(func(s api.HostedService) bool { return effectOnService(s) == e })
	for _, c := range r.Containers {
		if !c.IsReplica && effectOnContainer(c) == e {
			names = append(names, "container "+c.Name)
		}
	}
	return names
}

// Describe returns the host's line in the plan, and a line for each effect of its reboot.
func (r Reboot) Describe() (title string, effects []string) {
	for _, e := range []effect{pausesWithData, pauses, staysStopped, mayStayStopped, isRemoved, losesReplicas, moves} {
		if names := r.affected(e); len(names) > 0 {
			effects = append(effects, fmt.Sprintf("%s: %s", e, strings.Join(names, ", ")))
		}
	}
	return fmt.Sprintf("reboot %s (%s), which runs Linux %s", r.Node.Name, r.Host.Login, r.Boot.Kernel), effects
}

// Warnings says what the reboot does beside the effects that Describe lists.
func (r Reboot) Warnings(st api.ClusterStatus) (warnings []string) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	name := r.Node.Name
	l := count(st)

	isOnlyVoter := votes(r.Node) && l.voters < 3
	isOnlyManager := r.Node.NodeRole != api.RoleWorker && l.managers == 1
	if l.hosts > 1 && (isOnlyVoter || isOnlyManager) {
		warn("the cluster has no quorum while %s is down: other hosts' containers go on, but nothing is deployed, replaced or scheduled", name)
	}
	if isOnlyRelay(st, r.Node) {
		warn("hosts that only dial out cannot reach each other while %s is down", name)
	}
	for _, service := range r.services(func(s api.HostedService) bool { return s.Paused && !s.NoRestart }) {
		warn("%s is paused on %s, and will be running after the reboot", service, name)
	}
	if r.Boot.LockedDisk != "" {
		warn("%s may wait at boot for the passphrase of its encrypted disk %s", name, r.Boot.LockedDisk)
	}
	if r.RunsClient {
		warn("this command runs on %s, so it reboots that host last and cannot check its return", name)
	}
	return warnings
}

func isOnlyRelay(st api.ClusterStatus, node api.ClusterNodeStatus) bool {
	var relays []string
	dialOut := 0
	for _, n := range st.Nodes {
		switch {
		case !Up(n):
		case n.DialOut:
			dialOut++
		case n.NodeRole != api.RoleWorker && !Witness(n):
			relays = append(relays, n.ID)
		}
	}
	return dialOut > 1 && slices.Equal(relays, []string{node.ID})
}
