package plan

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Firewall is how a host's firewall is opened, if the user agrees. ufw and firewalld store the rules that a command gives them. Plain
// nftables and iptables do not, so there the daemon keeps the rules in place.
type Firewall struct {
	Command string
	Config  []byte // instead of a command: a new daemon.json
	Ports   []string
}

// String describes the change.
func (f *Firewall) String() string {
	if f.Command != "" {
		return f.Command
	}
	return fmt.Sprintf(`set "open-firewall" in /etc/minictl/daemon.json and restart the daemon, which then admits %s and containers' traffic`,
		strings.Join(f.Ports, ", "))
}

// chooseFirewall plans how the host's firewall is opened, if it has one. Doctor's cures cannot stand in for this, because doctor
// judges only the members and interfaces that exist, and most come later.
func (a *Addition) chooseFirewall(h Host) {
	var ports []string
	for _, p := range slices.Concat(a.ports(), webPorts()) {
		ports = append(ports, p.String())
	}
	links := []string{api.BridgeLink, api.GatewayLink, api.IngressLink}

	switch h.Firewall {
	case "ufw":
		a.Firewall = &Firewall{Command: fmt.Sprintf(
			"ufw allow %s && for link in %s; do ufw route allow in on $link && ufw route allow out on $link; done",
			strings.Join(ports, " && ufw allow "), strings.Join(links, " "))}
	case "firewalld":
		a.Firewall = &Firewall{Command: fmt.Sprintf(
			"firewall-cmd --permanent --add-port=%s && firewall-cmd --permanent --zone=trusted --add-interface=%s && firewall-cmd --reload",
			strings.Join(ports, " --add-port="), strings.Join(links, " --add-interface="))}
	case "nftables", "iptables":
		if err := a.openByDaemon(h, ports); err != nil {
			a.warn("The %s rules of %s stay as they are: %v. They must admit %s.", h.Firewall, a.Name, err, strings.Join(ports, ", "))
		}
	}
}

// openByDaemon plans to add the ports to the daemon's setting, unless they are listed already.
func (a *Addition) openByDaemon(h Host, ports []string) error {
	const key = "open-firewall"
	config := h.Config
	if a.Config != nil {
		config = a.Config
	}
	settings, err := parseSettings(config)
	if err != nil {
		return err
	}

	var listed []string
	_ = json.Unmarshal(settings[key], &listed) // there may be none
	missing := slices.DeleteFunc(slices.Clone(ports), func(p string) bool { return slices.Contains(listed, p) })
	if len(missing) == 0 {
		return nil
	}

	if h.Witness {
		return errors.New("a witness changes no rules")
	}
	if err := checkUnit(h); err != nil {
		return err
	}

	listed = append(listed, missing...)
	settings[key], _ = json.Marshal(listed) // strings
	a.Firewall = &Firewall{Config: settings.encode(), Ports: listed}
	return nil
}
