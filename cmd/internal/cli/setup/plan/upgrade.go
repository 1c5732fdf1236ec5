package plan

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
)

// Login returns how to log in to a node, unless the user says otherwise. current is the address by which the client has reached st,
// and label is the node's api.LabelSSH.
func Login(st api.ClusterStatus, n api.ClusterNodeStatus, current, label string) (string, error) {
	u, err := url.Parse(current)
	if err != nil || u.Scheme != "ssh" {
		u = new(url.URL)
	}

	addr, err := netip.ParseAddrPort(n.Addr)
	host := u.Host
	switch {
	case n.ID == st.Self && host != "": // it has just worked
	case label != "":
		return label, nil
	case n.DialOut || err != nil: // on the client's LAN, its address may be a stranger's
		return "", errors.New("it has no address to log in to")
	case u.Port() != "":
		host = net.JoinHostPort(addr.Addr().String(), u.Port())
	default:
		host = strings.TrimSuffix(netip.AddrPortFrom(addr.Addr(), 0).String(), ":0") // with brackets for IPv6
	}
	return (&url.URL{Scheme: "ssh", User: u.User, Host: host}).String(), nil
}

// Member is a node, with what a login to it has shown.
type Member struct {
	Node  api.ClusterNodeStatus
	Host  Host
	Named bool // the user has given its login
}

// Step upgrades one host.
type Step struct {
	Member
	Install *Install // nil if it has the program, and only its daemon is old or down
	Keep    bool     // the installed release works, and is the way back
	Trial   api.SwitchTrial
}

// Select returns the names of the hosts to upgrade: the named ones or else all, less those in without.
func Select(st api.ClusterStatus, names, without []string) ([]string, error) {
	var all []string
	for _, n := range st.Nodes {
		all = append(all, n.Name)
	}
	for _, name := range without {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("the cluster has no host named %s: see `minictl node ls`", name)
		}
	}

	if len(names) == 0 {
		names = all
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(without, name) })
	if len(names) == 0 {
		return nil, errors.New("--without leaves no host")
	}
	return names, nil
}

// Upgrade plans the steps for those members that need any, in their order. Its error is a Refusal.
func Upgrade(st api.ClusterStatus, members []Member, src *source.Source) ([]Step, error) {
	var no Refusal
	var steps []Step
	var done []api.ClusterNodeStatus
	for _, m := range members {
		switch step, err := upgrade(st, m, src); {
		case err != nil:
			no.add("%s: %v", m.Node.Name, err)
		case step != nil:
			steps = append(steps, *step)
		default:
			done = append(done, m.Node)
		}
	}

	// A repetition must not pass the host at which the upgrade has stopped.
	for _, n := range done {
		if why := broken(st, n, nil); why != "" && len(steps) > 0 {
			no.add("%s runs %s and is not well: %s. Mend that, or name only the other hosts", n.Name, src.Version, why)
		}
	}

	Order(steps, st.Leader)
	return steps, no.err()
}

// checkTurns refuses to go host by host if a voter is down and stays so. Those that are down and have a step have their turn first.
func checkTurns(st api.ClusterStatus, steps []Step) error {
	i := slices.IndexFunc(steps, func(s Step) bool { return Up(s.Node) && votes(s.Node) })
	if i < 0 {
		return nil
	}

	st.Nodes = slices.DeleteFunc(slices.Clone(st.Nodes), func(n api.ClusterNodeStatus) bool {
		return slices.ContainsFunc(steps, func(s Step) bool { return s.Node.ID == n.ID })
	})
	return CheckTurn(st, steps[i])
}

// CheckTurn refuses to restart a voter while another is down.
func CheckTurn(st api.ClusterStatus, s Step) error {
	for _, n := range st.Nodes {
		if votes(n) && !Up(n) && votes(s.Node) && Up(s.Node) {
			return fmt.Errorf("the manager %s is down, so restarting another may cost the quorum: start it, or run `minictl node rm %[1]s`", n.Name)
		}
	}
	return nil
}

func upgrade(st api.ClusterStatus, m Member, src *source.Source) (*Step, error) {
	h, running := m.Host, m.Node.Version
	if err := checkIdentity(st, m); err != nil {
		return nil, err
	}

	if newest := slices.MaxFunc([]string{running, h.Version}, version.Compare); older(src.Version, newest) {
		return nil, fmt.Errorf("it has minictl %s, and %s has the older %s: upgrade the client, or name a newer release with --from",
			newest, src.Name, src.Version)
	}

	archive, _ := src.Find(h.Arch(), source.Archive)
	otherBuild := h.Package != source.RPM && archive.ProgramSum != "" && archive.ProgramSum != h.Sum
	switch {
	case h.Version != src.Version || otherBuild && checkUnit(h) == nil:
		how, err := install(h, src)
		works := running == h.Version && slices.ContainsFunc(st.Nodes, func(n api.ClusterNodeStatus) bool { return Up(n) && n.Version == running })
		return &Step{Member: m, Install: how, Keep: works && h.Package != source.RPM}, err
	case h.Status != nil && running == src.Version:
		return nil, nil
	}

	if err := checkUnit(h); err != nil {
		return nil, fmt.Errorf("%w: restart it by hand", err)
	}
	return &Step{Member: m}, nil
}

// checkIdentity makes sure that the login has led to the node, and that nothing is wrong with it but a daemon that is stopped, or
// has missed the cluster's switch.
func checkIdentity(st api.ClusterStatus, m Member) error {
	var alone Addition
	alone.chooseName(m.Host, "", new(Refusal))

	switch h := m.Host; {
	case h.Program == "" || h.Status != nil && h.Status.Self != m.Node.ID || h.Status == nil && !m.Named && alone.Name != m.Node.Name:
		return fmt.Errorf("%s leads to another host: name the right one with --ssh %s=ssh://USER@HOST", h.Login, m.Node.Name)
	case h.Status == nil && Up(m.Node):
		return fmt.Errorf("it is up, but no daemon answers at %s: if that is another host, name the right one with --ssh %s=ssh://USER@HOST",
			h.Login, m.Node.Name)
	case h.Status != nil && h.Status.Standing != "":
		return fmt.Errorf("%s leads to a copy of it: see `minictl cluster status`", h.Login)
	case h.Status != nil && !Up(m.Node) && h.Status.Protocol == st.Protocol:
		return errors.New("its daemon runs, but the cluster does not hear it: see `minictl doctor`")
	}
	return nil
}

// Order puts hosts that are down first, because nothing is lost there. The leader comes last, so that the cluster elects once.
func Order(steps []Step, leader string) {
	slices.SortFunc(steps, func(a, b Step) int { return compareTurns(a.Member, b.Member, leader) })
}

func compareTurns(a, b Member, leader string) int {
	rank := func(m Member) int {
		return slices.Index([]bool{m.Host.Status == nil, !votes(m.Node) && m.Node.ID != leader, m.Node.ID != leader, true}, true)
	}
	return cmp.Or(rank(a)-rank(b), strings.Compare(a.Node.Name, b.Node.Name))
}

// Describe returns the step's line in the plan.
func (s Step) Describe(src *source.Source) string {
	if s.Install == nil && s.Trial.Needed {
		return fmt.Sprintf("%s (%s): has %s installed, and waits for the switch", s.Node.Name, s.Host.Login, src.Version)
	}
	if s.Install == nil {
		return fmt.Sprintf("%s (%s): restart the daemon, since %s is installed", s.Node.Name, s.Host.Login, src.Version)
	}
	return fmt.Sprintf("%s (%s): replace %s, %v", s.Node.Name, s.Host.Login, s.Host.Version, s.Install)
}

// Previous is where a host keeps the release that an upgrade has replaced.
const Previous = "/var/lib/minictl/install/previous"

// WayBack returns the command that gives the host its previous release again, or "" if it has kept none.
func (s Step) WayBack() string {
	h := s.Host
	restart := fmt.Sprintf("systemctl reset-failed %s; systemctl restart %[1]s", h.Unit())
	switch {
	case !s.Keep && !h.Kept || h.Package == source.RPM:
		return ""
	case h.Package == source.Deb:
		// The package's script may still wait for the new daemon, with dpkg's lock.
		return fmt.Sprintf("systemctl stop %s; systemctl reset-failed %[1]s; "+
			"apt-get -y -o DPkg::Lock::Timeout=120 --allow-downgrades --reinstall install %s/minictl.deb; systemctl start %[1]s", h.Unit(), Previous)
	}
	return fmt.Sprintf("install %s/minictl %s; %s", Previous, h.Program, restart)
}

// maxBehind is how many entries of the log a replica of a busy cluster may lag.
const maxBehind = 16

// Unwell says what keeps an upgraded node from being as well as it was before, or "" if nothing does. own is its status now, and
// seen that of a manager.
func Unwell(id, version string, before, own, seen api.ClusterStatus) string {
	n := Node(seen, id)
	switch {
	case Self(own).Version != version:
		return "its daemon runs " + Self(own).Version
	case Leaderless(seen) || seen.Store == "" && Leaderless(own): // a worker does not know of a store
		return "there is no leader"
	case !Up(n) || n.Version != version:
		return Self(seen).Name + " has not heard from it"
	case n.Behind != nil && *n.Behind > maxBehind:
		return fmt.Sprintf("its copy of the cluster's state is %d changes behind", *n.Behind)
	}

	for _, other := range seen.Nodes {
		was := Node(before, other.ID)
		if Up(was) && !Up(other) {
			return other.Name + " is down"
		}
		if votes(was) && Up(other) && !Up(Node(own, other.ID)) {
			return "it does not hear " + other.Name
		}
	}

	return broken(seen, n, &before)
}

// broken says what does not work on a node that is up, or "" if all does. With an earlier status, only what is new counts, and then
// also of the services.
func broken(st api.ClusterStatus, n api.ClusterNodeStatus, before *api.ClusterStatus) string {
	cut := func(n api.ClusterNodeStatus) bool { return n.Path != nil && n.Path.Down }
	if cut(n) && (before == nil || !cut(Node(*before, n.ID))) {
		return "its containers cannot be reached from " + Self(st).Name
	}

	if before != nil && before.Verdict == "" { // the first release reports no problems, so all would seem new
		return ""
	}

	found := Errors(st, st.Findings, n.Name)
	if before != nil {
		for _, f := range st.Findings {
			if f.Severity == api.SeverityError && f.Task != "" {
				found = append(found, f)
			}
		}

		found = slices.DeleteFunc(found, func(f api.Finding) bool { // a cause has counters in it
			return slices.ContainsFunc(before.Findings, func(old api.Finding) bool {
				// The 0.1 builds give no codes. The troubles of a service's replicas take several codes by turns.
				isAlike := old.Code == "" || old.Code == f.Code || (f.Service != "" && old.Service == f.Service)
				return isAlike && old.Cure == f.Cure
			})
		})
	}

	if len(found) == 0 {
		return ""
	}
	return strings.TrimSuffix(found[0].Cause, ".")
}

// Errors returns the findings which say that something on a host does not work. One that also names a host that is down is that one's.
func Errors(st api.ClusterStatus, findings []api.Finding, host string) []api.Finding {
	return slices.DeleteFunc(slices.Clone(findings), func(f api.Finding) bool {
		excused := slices.ContainsFunc(st.Nodes, func(n api.ClusterNodeStatus) bool {
			return !Up(n) && n.Name != host && slices.Contains(f.Hosts, n.Name)
		})
		return excused || f.Severity != api.SeverityError || f.On != host && !slices.Contains(f.Hosts, host)
	})
}
