package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/survey"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
)

const (
	controlPort = 7946
	vxlanPort   = 4789

	ampleDisk = 5e9
	maxSkew   = time.Minute // it is measured over ssh, and to the second
)

// unfit says why minictl cannot run on a host at all.
func unfit(h Host) (no Refusal) {
	if h.System != "Linux" {
		return Refusal{fmt.Sprintf("it runs %s, and minictl needs Linux", h.System)}
	}
	if h.Arch() == "" {
		no.add("its architecture is %s, and minictl runs on x86_64 and aarch64", h.Machine)
	}
	if h.NoExec {
		no.add("/var/lib/minictl is on a file system that is mounted noexec, where no container can start: " +
			"remove that option in /etc/fstab, or mount another file system there")
	}
	if h.UserNamespace {
		no.add("it is an unprivileged container, such as Proxmox's LXC, and no container can start in its user namespace: " +
			"use a virtual machine or a physical one")
	}

	var major, minor int
	_, _ = fmt.Sscanf(h.Kernel, "%d.%d", &major, &minor) // what is no version is too old
	if major < 5 || major == 5 && minor < 10 {
		no.add("its kernel is Linux %s, and minictl needs 5.10 or newer", h.Kernel)
	}
	return no
}

// checkHost looks at the clock, the disk, the ports and the firewall.
func (a *Addition) checkHost(h Host, no *Refusal) {
	const setClock = "run `timedatectl set-ntp true` there"
	switch {
	case h.Time.Before(version.Earliest()):
		no.add("its clock shows %s, so no registry's certificate would be valid: %s", h.Time.UTC().Format(time.DateOnly), setClock)
	case h.Ahead.Abs() > maxSkew:
		a.warn("The clock of %s differs from this machine's by %s. If that one is wrong, %s.", a.Name, h.Ahead.Abs().Round(time.Second), setClock)
	}

	if h.Free < ampleDisk {
		a.warn("%s has only %s free for images and volumes, in /var/lib.", a.Name, units.HumanSize(float64(h.Free)))
	}

	between, web := a.ports(), webPorts()
	a.chooseFirewall(h)

	if h.Status != nil { // that daemon may be what has the other ports
		between, web = between[:2], nil
	}
	if taken := listening(h, between); taken != "" {
		no.add("another program uses %s, which the cluster needs: `ss -tulpn` there names it", taken)
	}
	if taken := listening(h, web); taken != "" && a.Role != api.RoleWorker { // a new worker serves no routes
		a.warn("Another program uses %s on %s, so that host cannot serve routes until it stops. `ss -tlpn` there names it.", taken, a.Name)
	}
}

// ports returns those of the control traffic, and then that of the containers.
func (a *Addition) ports() []survey.Port {
	control := uint16(controlPort)
	if given, err := netip.ParseAddrPort(a.Advertise); err == nil {
		control = given.Port()
	}

	data := uint16(vxlanPort)
	if a.Encrypt {
		data = control + 1
	}
	return []survey.Port{{Number: control, Proto: "tcp"}, {Number: control, Proto: "udp"}, {Number: data, Proto: "udp"}}
}

func webPorts() []survey.Port {
	return []survey.Port{{Number: 80, Proto: "tcp"}, {Number: 443, Proto: "tcp"}}
}

// listening lists those of the ports that are in use.
func listening(h Host, ports []survey.Port) string {
	var taken []string
	for _, p := range ports {
		if slices.Contains(h.Listening, p) {
			taken = append(taken, p.String())
		}
	}
	return strings.Join(taken, " and ")
}

// checkSubnets warns of overlays that hide one of the host's networks. The host can still work, and the cure for the ingress network
// is refused until it has joined.
func (a *Addition) checkSubnets(h Host, subnets []Subnet) {
	var nearby []string
	for _, s := range subnets {
		// A VPN takes all traffic by two routes of one bit.
		i := slices.IndexFunc(h.Routes, func(route netip.Prefix) bool { return route.Bits() > 1 && route.Overlaps(s.Prefix) })
		if i < 0 {
			if slices.ContainsFunc(h.Addresses, func(own netip.Addr) bool { return api.ProviderNetwork(own).Overlaps(s.Prefix) }) {
				nearby = append(nearby, fmt.Sprintf("%s (%s)", s.Network, s.Prefix))
			}
			continue
		}

		effect := "Its containers cannot reach those addresses until you create it again with another subnet."
		if s.Ingress {
			effect = "The host forwards no services' ports until you run `minictl network rm ingress`, which makes a new one."
		}
		a.warn("The network %s (%s) overlaps the route of %s to %s. %s", s.Network, s.Prefix, a.Name, h.Routes[i], effect)
	}

	if len(nearby) > 0 {
		a.warn("These networks may hide machines in the private network of %s: %s. The join says how to move them.", a.Name, strings.Join(nearby, ", "))
	}
}
