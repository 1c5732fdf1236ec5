package plan

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
)

// Request holds the flags of node add. Those that were not given are empty.
type Request struct {
	Role            api.NodeRole
	Name, Advertise string
	Encrypt         *bool
	DialOut         bool
	OpenFirewall    *bool
	AddrPools       []netip.Prefix
	AddrPoolBits    int
}

func (r Request) choosesPools() bool { return len(r.AddrPools) > 0 || r.AddrPoolBits != 0 }

// Cluster is the one that a host is added to.
type Cluster struct {
	Status  api.ClusterStatus
	Subnets []Subnet
}

// Subnet belongs to an overlay network.
type Subnet struct {
	Network string
	Ingress bool
	Prefix  netip.Prefix
}

// Entry is how a host becomes a member.
type Entry int

// The entries.
const (
	Init Entry = iota
	Join
	Stay // it is one
)

// Addition is the plan of node add, in the order of its steps.
type Addition struct {
	Packages []string
	Restic   bool      // it is installed, if the distribution has a suitable one
	Config   []byte    // a new daemon.json; nil if it stays
	Install  *Install  // nil if the program stays
	Restart  bool      // the daemon, which Install does too
	Firewall *Firewall // nil if there is nothing to open
	Group    bool      // the user joins the group minictl

	Entry      Entry
	Name       string
	Role       api.NodeRole
	Advertise  string // empty: the daemon finds it
	Encrypt    bool
	AddrPools  []netip.Prefix // of a new cluster
	translated bool           // no interface has Advertise

	Context  bool // the client gets one for the host
	Warnings []string
}

// Add plans how a host comes into a cluster, or starts one if c is nil. Its error is a Refusal.
func Add(h Host, c *Cluster, src *source.Source, req Request) (Addition, error) {
	if Clustered(h.Status) {
		return stay(h, c, src, req)
	}

	no := unfit(h)
	if len(no) > 0 { // nothing else that the survey says can be trusted, or is worth mending
		return Addition{}, no
	}

	if h.Program != "" && h.Used && h.Status == nil { // it may be a member, so all other advice may be wrong
		no.add("its daemon does not answer, so it is not known whether it belongs to a cluster: run `systemctl start %s` there, "+
			"and see `journalctl -u %[1]s`", h.Unit())
		return Addition{}, no
	}

	a := Addition{Role: cmp.Or(req.Role, api.RoleManager), Advertise: req.Advertise}
	a.chooseName(h, req.Name, &no)
	a.chooseSoftware(h, src, &no)
	if c == nil {
		a.init(h, req, &no)
	} else {
		a.join(h, *c, src, req, &no)
	}

	a.checkHost(h, &no)
	a.Context = a.Role != api.RoleWorker && !h.Witness
	a.Restic = a.Role != api.RoleWorker && !h.Witness && h.LacksRestic && h.Installer != ""
	a.Group = a.Context && h.User != ""
	return a, no.err()
}

// stay is for a host that is in a cluster. Its software is left to cluster upgrade.
func stay(h Host, c *Cluster, src *source.Source, req Request) (Addition, error) {
	var no Refusal
	self := Self(*h.Status)
	a := Addition{Entry: Stay, Name: self.Name, Role: api.RoleManager, Encrypt: h.Status.Encryption != ""}
	if self.NodeRole == api.RoleWorker {
		a.Role = api.RoleWorker
	}

	switch {
	case h.Status.Standing != "":
		no.add("its disk is a copy of the member %s: run `minictl cluster leave` on the copy, and repeat this command with --name", self.Name)
	case c == nil && (a.Role == api.RoleWorker || Witness(self)):
		no.add("it is a %s of a cluster: add one of that cluster's managers first, or run `minictl cluster leave` on it", self.Role)
	case c != nil && c.Status.ClusterID != h.Status.ClusterID:
		no.add("it is a member of another cluster: run `minictl cluster leave` on it, or add --new to make that cluster the current one")
	case c != nil && Node(c.Status, self.ID).ID == "":
		no.add("it was removed from this cluster: run `minictl cluster leave --force` on it, and repeat this command")
	case req.Name != "" && req.Name != self.Name:
		no.add("it is the member %s, and members keep their names: leave out --name", self.Name)
	case req.Role != "" && req.Role != a.Role:
		verb := map[api.NodeRole]string{api.RoleManager: "promote", api.RoleWorker: "demote"}[req.Role]
		no.add("it is a %s already: run `minictl node %s %s`", a.Role, verb, self.Name)
	}
	checkEncryption(*h.Status, req, &no)

	if older(self.Version, src.Version) {
		a.warn("%s runs minictl %s. `minictl cluster upgrade` installs %s.", self.Name, self.Version, src.Version)
	}
	if given, err := netip.ParseAddr(req.Advertise); err == nil && !strings.Contains(self.Addr, given.String()) {
		a.warn("%s goes on advertising %s. `minictl cluster advertise`, on that host, changes it.", self.Name, self.Addr)
	}

	if req.choosesPools() { // no refusal, so that the command that started the cluster can be repeated
		a.warn("The cluster of %s keeps the address pools that it was started with.", self.Name)
	}

	a.Advertise = self.Addr
	if req.OpenFirewall != nil && *req.OpenFirewall {
		a.chooseFirewall(h)
	}

	a.Context = a.Role != api.RoleWorker && !Witness(self)
	a.Group = a.Context && h.User != ""
	return a, no.err()
}

func (a *Addition) warn(format string, args ...any) {
	a.Warnings = append(a.Warnings, fmt.Sprintf(format, args...))
}

// chooseName finds the name that the daemon has or will take, and sets another in daemon.json.
func (a *Addition) chooseName(h Host, wanted string, no *Refusal) {
	const key = "node-name"
	settings, err := parseSettings(h.Config)
	if err != nil {
		no.add("%v: mend or remove it", err)
		return
	}

	if hosts := string(settings["hosts"]); hosts != "" && !strings.Contains(hosts, "/run/minictl/minictl.sock") && h.Status == nil {
		no.add(`"hosts" in its daemon.json lacks unix:///run/minictl/minictl.sock, which this command needs: add that`)
	}
	if root := string(settings["exec-root"]); root != "" && root != `"/run/minictl"` && settings["hosts"] == nil && h.Status == nil {
		no.add(`"exec-root" in its daemon.json moves the socket: add "hosts": ["unix:///run/minictl/minictl.sock"], which this command needs`)
	}
	if group := string(settings["group"]); group != "" && group != `"minictl"` && h.User != "" {
		a.warn("Its daemon.json gives the socket to the group %s: add %s to that, or a context will be denied.", group, h.User)
	}

	a.Name, _, _ = strings.Cut(h.Hostname, ".")
	_ = json.Unmarshal(settings[key], &a.Name) // there may be none
	if h.Status != nil {
		a.Name = Self(*h.Status).Name
	}
	if wanted == "" || wanted == a.Name {
		return
	}

	a.Name, a.Restart = wanted, true
	settings[key], _ = json.Marshal(wanted) // a string
	a.Config = settings.encode()
}

func (a *Addition) chooseSoftware(h Host, src *source.Source, no *Refusal) {
	a.Packages = h.Lacks
	if len(h.Lacks) > 0 && h.Installer == "" {
		no.add("it lacks %s, and has neither apt-get nor dnf: install that by hand", strings.Join(h.Lacks, ", "))
	}
	if len(h.ComposeProjects) > 0 {
		a.warn("Docker runs compose projects on %s: %s. They keep running. To move them to minictl afterwards, run `minictl adopt` there.",
			a.Name, strings.Join(h.ComposeProjects, ", "))
	}
	if h.DockersRuntime {
		a.warn("The runc of %s belongs to Docker's package containerd.io. If you uninstall that, no container starts until you install runc or crun.",
			a.Name)
	}

	a.Restart = a.Restart || h.Status == nil || Self(*h.Status).Version != h.Version
	onlyProgram := h.Systemd && !h.HasUnit && h.Status == nil && h.Version == src.Version
	if h.Program == "" || older(h.Version, src.Version) || onlyProgram {
		var err error
		if a.Install, err = install(h, src); err != nil {
			no.add("%v", err)
		}
	} else if err := checkUnit(h); a.Restart && err != nil {
		no.add("%v: start `minictl daemon --node-name %s` there, and repeat this command", err, a.Name)
	}
}

func (a *Addition) init(h Host, req Request, no *Refusal) {
	a.Entry, a.Encrypt = Init, req.Encrypt == nil || *req.Encrypt
	a.AddrPools = req.AddrPools
	if a.Role == api.RoleWorker {
		no.add("there is no cluster yet, and its first host is a manager: leave out --role, or choose one with `minictl context use`")
	}
	if req.DialOut {
		no.add("there is no cluster yet, and others must be able to dial its first host: leave out --dial-out")
	}
	if a.Advertise != "" {
		return
	}

	addr, translated := advertise(h)
	if addr.IsValid() {
		a.Advertise = addr.String()
	}
	a.translated = translated
}

// advertise returns the address of a first host: the next hosts will probably reach it as the user does. It is invalid if that
// tells nothing. A host that joins needs none, because the manager sees where it comes from.
func advertise(h Host) (addr netip.Addr, translated bool) {
	dialled := slices.DeleteFunc(slices.Clone(h.Dialled), func(a netip.Addr) bool { return !a.IsGlobalUnicast() })
	slices.SortStableFunc(dialled, func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() }) // every host has IPv4

	own := append(slices.Clone(h.Addresses), h.Reached)
	for _, a := range dialled {
		behind := slices.DeleteFunc(slices.Clone(own), func(o netip.Addr) bool { return o.BitLen() != a.BitLen() })
		switch {
		case slices.Contains(own, a):
			return a, false
		case api.Public(a) && len(behind) > 0 && !slices.ContainsFunc(behind, api.Public):
			return a, true
		}
	}

	if h.Reached.IsGlobalUnicast() {
		return h.Reached, false
	}
	return netip.Addr{}, false
}

func (a *Addition) join(h Host, c Cluster, src *source.Source, req Request, no *Refusal) {
	st := c.Status
	a.Entry, a.Encrypt = Join, st.Encryption != ""
	if !Clustered(&st) {
		no.add("the current context leads to %s, which is in no cluster: add that host first, or start a cluster without it with --new", Self(st).Name)
		return
	}

	if err := CheckManager(st); err != nil {
		no.add("%v", err)
	}
	if st.Protocol < protocol.Number {
		no.add("the cluster runs minictl %s, which this client's release cannot join: run `minictl cluster upgrade` first", Self(st).Version)
	}
	checkEncryption(st, req, no)
	if req.choosesPools() {
		no.add("a cluster gets its address pools with its first host: leave out --default-addr-pool, and give single networks a subnet")
	}
	if req.DialOut && !a.Encrypt {
		no.add("only an encrypted cluster takes hosts that dial out: run `minictl cluster update --encrypt` first")
	}
	if st.Store != "" && a.Role != api.RoleWorker {
		no.add("managers of this cluster join by its external store: start the daemon with --cluster-store, or add --role worker")
	}

	for _, n := range st.Nodes {
		switch {
		case !strings.EqualFold(n.Name, a.Name):
		case Up(n):
			no.add("the cluster has a host named %s: give this one another name with --name", n.Name)
		default:
			no.add("the cluster has a host named %s, which is down: if it is gone for good, run `minictl node rm %[1]s`; "+
				"otherwise give this one another name with --name", n.Name)
		}
	}

	version, theirs := h.Version, Self(st).Version
	if a.Install != nil {
		version = src.Version
	}

	switch {
	case version == "":
	case older(version, theirs):
		no.add("the cluster runs minictl %s, and %s has the older %s: upgrade the client, or name that release with --from", theirs, src.Name, src.Version)
	case older(theirs, version):
		a.warn("The cluster runs minictl %s, and %s will run %s. Run `minictl cluster upgrade` afterwards.", theirs, a.Name, version)
	}

	a.checkSubnets(h, c.Subnets)
}

func checkEncryption(st api.ClusterStatus, req Request, no *Refusal) {
	switch {
	case req.Encrypt == nil || *req.Encrypt == (st.Encryption != ""):
	case *req.Encrypt:
		no.add("the cluster is not encrypted: leave out --encrypt, or run `minictl cluster update --encrypt` first")
	default:
		no.add("the cluster is encrypted, and stays so: leave out --encrypt=false")
	}
}

// Steps describes the plan, a line for each step.
func (a Addition) Steps(h Host, src *source.Source) (steps []string) {
	add := func(wanted bool, format string, args ...any) {
		if wanted {
			steps = append(steps, fmt.Sprintf(format, args...))
		}
	}

	add(len(a.Packages) > 0, "install %s with %s", strings.Join(a.Packages, ", "), h.Installer)
	add(a.Restic, "install restic for off-site backups, if %s has version 0.14 or newer", h.Installer)
	add(a.Config != nil, "name it %s in /etc/minictl/daemon.json", a.Name)
	add(a.Install != nil, "install minictl %s from %s, %v", src.Version, src.Name, a.Install)
	add(a.Install != nil || a.Restart, "start the daemon, now and at every boot")
	add(a.Entry != Stay && h.Status != nil && h.Status.Protocol < protocol.Number, "convert its data, which only this release can use then")
	add(a.Firewall != nil, "open its firewall, if you agree: %s", a.Firewall)
	add(a.Group, "add %s to the group minictl, which amounts to root without sudo", h.User)

	address := cmp.Or(a.Advertise, "the address that it finds")
	if a.translated {
		address += ", from which NAT must lead to this host"
	}

	add(a.Entry == Init, "start %s, at %s", a.NewCluster(), address)
	for _, pool := range a.AddrPools {
		add(true, "take overlays' subnets from %s", pool)
	}
	add(a.Entry == Join, "join the cluster as a %s, at %s", a.Role, address)
	add(a.Entry == Stay, "leave it in its cluster, as a %s", a.Role)
	add(a.Context && !h.HasDocker, "add the script %s, through which `docker --context` reaches minictl", DockerScript)
	return steps
}

// NewCluster describes the cluster that Init starts.
func (a Addition) NewCluster() string {
	if a.Encrypt {
		return "a new, encrypted cluster"
	}
	return "a new cluster without encryption"
}
